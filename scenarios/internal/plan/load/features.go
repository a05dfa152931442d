package load

import (
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/workload"
)

// Feature is a part of NATS that a workload tests.
type Feature struct {
	Name     string
	Checkers []check.Checker // the checkers that can verify the feature
	Kind     string          // the kind of delivery that the checkers must cover; "" for any
	// Target returns the stream, bucket or subject on which w uses the feature, or "" if w does not
	// use it.
	Target func(w workload.Workload) string
}

// Features returns the features of all workloads.
func Features() (all []Feature) {
	for _, d := range All() {
		all = append(all, d.Features...)
	}
	return all
}

// feature returns a Feature that clients of type W use on the target that the target function
// returns.
func feature[W workload.Workload](name string, target func(W) string, by ...check.Checker) Feature {
	return Feature{Name: name, Checkers: by, Target: func(w workload.Workload) string {
		if client, ok := w.(W); ok {
			return target(client)
		}
		return ""
	}}
}

// forKind restricts a feature to one kind of delivery.
func (f Feature) forKind(kind string) Feature {
	f.Kind = kind
	return f
}

// when returns target if used is true, and "" otherwise.
func when(used bool, target string) string {
	if used {
		return target
	}
	return ""
}
