package script

import (
	"fmt"
	"slices"
)

// SameEntry reports whether two steps come from one entry of an experiment: an item of its script, or a stream, bucket
// or consumer above the script.
func (s Step) SameEntry(other Step) bool {
	return s.Written() && s.Line == other.Line && s.Entry == other.Entry
}

// Entries groups the steps that come from one entry of an experiment. Any other step is alone.
func (s Script) Entries() (all [][]Step) {
	for i, step := range s.Steps {
		if i == 0 || !step.SameEntry(s.Steps[i-1]) {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], step)
	}
	return all
}

// Sum describes one of the script's entries.
func (s Script) Sum(entry []Step) string {
	if entry[0].Subject == "" || len(entry) == 1 {
		return s.Describe(entry[0])
	}
	return fmt.Sprintf("%d requests, the last: %s", len(entry), s.Describe(entry[len(entry)-1]))
}

// Lacks reports whether a part of a script names a stream or a consumer that only the whole creates, or keeps
// an edit without the earlier edits that it depends on.
func (s Script) Lacks(whole Script) bool {
	created := func(in Script, stream, consumer string) bool {
		return slices.ContainsFunc(in.Steps, func(o Step) bool {
			return o.creates() && o.Call().Stream == stream && o.Call().Consumer == consumer
		})
	}
	lacks := func(stream, consumer string) bool {
		return stream != "" && created(whole, stream, consumer) && !created(s, stream, consumer)
	}
	return s.lacksEdit(whole) || slices.ContainsFunc(s.Steps, func(step Step) bool {
		call, t := step.Call(), step.Fault.Target
		return lacks(call.Stream, "") || lacks(call.Stream, call.Consumer) || lacks(t.Stream, t.Consumer)
	})
}

// lacksEdit reports whether a part of a script has an edit, but not an earlier edit of the same stream or consumer. A
// written edit also sends the settings of the earlier edits. Removing one of them would therefore only seem to work:
// the plan would still fail, but not the experiment file without that line.
func (s Script) lacksEdit(whole Script) bool {
	removed := map[string]bool{} // by the subject of the edit
	for _, step := range whole.Steps {
		edits := step.Call().API == UpdateStream || step.Call().API == CreateConsumer
		switch {
		case !edits || !step.Written():
		case !slices.ContainsFunc(s.Steps, step.SameEntry):
			if step.Expect == nil || step.Expect.Error == "" {
				removed[step.Subject] = true
			}
		case removed[step.Subject]:
			return true
		}
	}
	return false
}
