package explore

import (
	"slices"
	"strings"
)

// maxExamples is the maximum number of runs saved for one cause.
const maxExamples = 8

// examples tracks the runs saved for one cause. Different bugs can have the same cause, such as a lost message,
// but usually need different stream options. Saving runs with different options keeps one bug from hiding
// another.
type examples struct {
	clusters []uint64 // seeds of the saved runs' clusters
	options  []string // stream options that the saved runs cover
}

// add records f and returns true if it is worth saving: it comes from a new cluster, its stream has an option
// that no saved run has, and the limit has not been reached.
func (x *examples) add(r Result, f Failure) bool {
	drawn, _, _ := strings.Cut(r.options[r.symptoms[f].stream], ";") // the stream's history follows the semicolon
	news := without(strings.Split(drawn, ", "), x.options...)
	if len(news) == 0 || len(x.clusters) == maxExamples || slices.Contains(x.clusters, r.Run.Seed) {
		return false
	}
	x.clusters, x.options = append(x.clusters, r.Run.Seed), append(x.options, news...)
	return true
}

// reportFindings passes the failures in first, which are the first of their cause, to Options.Found. It passes the
// other failures of r that are worth saving to Options.Example. The caller holds e.mu.
func (e *explorer) reportFindings(r Result, first []Failure) error {
	for _, f := range r.Failed {
		var to func(Finding) error
		found := e.Finding(r, f)
		cause := f.Name() + " " + found.Cause
		kept := e.examples[cause]
		if !found.SetAside() && kept.add(r, f) {
			e.examples[cause], to = kept, e.opts.Example
		}
		if found.example = !slices.Contains(first, f); !found.example {
			to = e.opts.Found
		}
		if to == nil {
			continue
		}
		if err := to(found); err != nil {
			return err
		}
	}
	return nil
}
