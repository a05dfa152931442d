package script

import (
	"fmt"
	"slices"
)

// An entry is one item of a user's experiment file. It may expand to many steps, as a publish with a count does. Such
// steps are called written, and other steps were recorded from a run. This file lets a failing experiment be shrunk and
// described entry by entry, so that the result can be written as an experiment file again.

// SameEntry reports whether two steps come from one entry of an experiment: an item of its script, or a stream, bucket
// or consumer above the script.
func (s Step) SameEntry(other Step) bool {
	return s.IsHandwritten() && s.Line == other.Line && s.Entry == other.Entry
}

// Entries groups the steps by the experiment entry that they come from. Each recorded step is a group by itself.
func (s Script) Entries() (all [][]Step) {
	for i, step := range s.Steps {
		if i == 0 || !step.SameEntry(s.Steps[i-1]) {
			all = append(all, nil)
		}
		all[len(all)-1] = append(all[len(all)-1], step)
	}
	return all
}

// Summarize returns a one-line summary of an element of [Script.Entries].
func (s Script) Summarize(entry []Step) string {
	if entry[0].Subject == "" || len(entry) == 1 {
		return s.Describe(entry[0])
	}
	return fmt.Sprintf("%d requests, the last: %s", len(entry), s.Describe(entry[len(entry)-1]))
}

// LacksDependency reports whether s, a subset of the steps of whole, is missing a step that it depends on. That is the
// case if s uses a stream or consumer that only whole creates, or keeps a configuration update without an earlier
// update of the same object.
func (s Script) LacksDependency(whole Script) bool {
	created := func(in Script, stream, consumer string) bool {
		return slices.ContainsFunc(in.Steps, func(o Step) bool {
			return o.creates() && o.Call().Stream == stream && o.Call().Consumer == consumer
		})
	}
	lacks := func(stream, consumer string) bool {
		return stream != "" && created(whole, stream, consumer) && !created(s, stream, consumer)
	}
	return s.lacksEarlierUpdate(whole) || slices.ContainsFunc(s.Steps, func(step Step) bool {
		call, t := step.Call(), step.Fault.Target
		return lacks(call.Stream, "") || lacks(call.Stream, call.Consumer) || lacks(t.Stream, t.Consumer)
	})
}

// lacksEarlierUpdate reports whether s keeps a configuration update but omits an earlier update of the same stream or
// consumer. A written update also sends the settings of all earlier updates. Removing an earlier update would therefore
// only seem to work: the plan would still fail, but the experiment file without that line might not.
func (s Script) lacksEarlierUpdate(whole Script) bool {
	removed := map[string]bool{} // by the subject of the update
	for _, step := range whole.Steps {
		isUpdate := step.Call().API == UpdateStream || step.Call().API == CreateConsumer
		switch {
		case !isUpdate || !step.IsHandwritten():
		case !slices.ContainsFunc(s.Steps, step.SameEntry): // s omits this update
			if step.Expect == nil || step.Expect.Error == "" { // an update that must be refused sets nothing
				removed[step.Subject] = true
			}
		case removed[step.Subject]:
			return true
		}
	}
	return false
}
