package explore

import (
	"slices"
	"strings"
)

// maxExamples is how many runs are kept of one cause.
const maxExamples = 8

// examples are the runs that were kept of one cause. Different bugs lose a message in the same words, and mostly
// need different options of its stream.
type examples struct {
	clusters []uint64 // by their seeds
	options  []string
}

// add reports whether a failure is worth keeping: it is of another cluster, and its stream has an option that the
// others lack.
func (x *examples) add(r Result, f Failure) bool {
	drawn, _, _ := strings.Cut(r.options[r.symptoms[f].stream], ";") // the stream's past follows
	news := without(strings.Split(drawn, ", "), x.options...)
	if len(news) == 0 || len(x.clusters) == maxExamples || slices.Contains(x.clusters, r.Run.Seed) {
		return false
	}
	x.clusters, x.options = append(x.clusters, r.Run.Seed), append(x.options, news...)
	return true
}

// handOn passes on those failures of a counted run that are the first of their cause, or further examples.
func (e *explorer) handOn(r Result, first []Failure) error {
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
