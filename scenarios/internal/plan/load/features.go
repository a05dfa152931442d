package load

import (
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/workload"
)

// Each workload declares the NATS features that it tests. Package coverage uses the declarations to report which
// scenarios exercise and check each feature.

// Feature is a part of NATS that a workload tests.
type Feature struct {
	Name     string
	Checkers []check.Checker // the checkers that can verify the feature
	Kind     string          // the kind of delivery, such as "pull", that the checkers must cover; "" for any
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

// feature returns a Feature that only workloads of type W use. target returns the stream, bucket or subject on which
// such a workload uses it.
func feature[W workload.Workload](name string, target func(W) string, checkers ...check.Checker) Feature {
	return Feature{Name: name, Checkers: checkers, Target: func(w workload.Workload) string {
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

// targetIf returns target if used is true, and "" otherwise.
func targetIf(used bool, target string) string {
	if used {
		return target
	}
	return ""
}
