package explore

import (
	"slices"
	"strings"
)

// Exploration makes many random runs, and the same failure recurs in many of them. Failures with the same name and
// identity have one cause. The first run with each cause is saved as a finding. This file decides
// which later runs with that cause are saved too, as examples.

// maxExamples is the maximum number of runs saved for one cause.
const maxExamples = 8

// examples tracks the runs saved for one cause. Different bugs can have the same cause, such as a lost message,
// but usually need different stream options. Saving runs with different options keeps one bug from hiding
// another.
type examples struct {
	clusterSeeds []uint64 // seeds of the saved runs; a seed identifies the simulated cluster that a run used
	options      []string // stream options that the saved runs cover
}

// add records f and returns true if it is worth saving: it comes from a new cluster, its stream has an option
// that no saved run has, and the limit has not been reached.
func (x *examples) add(r Result, f Failure) bool {
	// A stream's description has its options and then its past events, as in "R3, memory; after purge, restart".
	failedStream := r.symptoms[f].stream
	options, _, _ := strings.Cut(r.streamOptions[failedStream], ";")
	newOptions := without(strings.Split(options, ", "), x.options...)
	if len(newOptions) == 0 || len(x.clusterSeeds) == maxExamples || slices.Contains(x.clusterSeeds, r.Run.Seed) {
		return false
	}
	x.clusterSeeds = append(x.clusterSeeds, r.Run.Seed)
	x.options = append(x.options, newOptions...)
	return true
}

// reportFindings passes the failures in first, which are the first of their cause, to Options.Found. It passes the
// other failures of r that are worth saving to Options.Example. The caller holds e.mu.
func (e *explorer) reportFindings(r Result, first []Failure) error {
	for _, f := range r.Failed {
		found := e.Finding(r, f)
		found.example = !slices.Contains(first, f)
		// A known bug, or a failure that is no regression, is set aside and needs no examples. A first failure is added
		// too, so that later examples must differ from it.
		cause := causeKey{name: f.Name(), identity: *found.Identity}
		saved := e.examples[cause]
		worthSaving := !found.SetAside() && saved.add(r, f)
		if worthSaving {
			e.examples[cause] = saved
		}

		var report func(Finding) error
		switch {
		case !found.example:
			report = e.opts.Found
		case worthSaving:
			report = e.opts.Example
		}
		if report == nil { // not worth saving, or the caller has set no callback
			continue
		}
		if err := report(found); err != nil {
			return err
		}
	}
	return nil
}
