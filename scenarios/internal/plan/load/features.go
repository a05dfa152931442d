package load

import (
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/workload"
)

// Feature is a part of NATS that a workload tests.
type Feature struct {
	Name     string
	Checkers []check.Checker // that can judge it
	Kind     string          // of the deliveries that they must be about; "" means any
	// Target returns the stream, bucket or subject that clients use the feature with, or "".
	Target func(w workload.Workload) string
}

// Features lists those of all workloads.
func Features() (all []Feature) {
	for _, d := range All() {
		all = append(all, d.Features...)
	}
	return all
}

// feature is used by clients of the type W, where target says so.
func feature[W workload.Workload](name string, target func(W) string, by ...check.Checker) Feature {
	return Feature{Name: name, Checkers: by, Target: func(w workload.Workload) string {
		if own, ok := w.(W); ok {
			return target(own)
		}
		return ""
	}}
}

// of limits a feature to one kind of deliveries.
func (f Feature) of(kind string) Feature {
	f.Kind = kind
	return f
}

// when returns the target if clients use a feature.
func when(used bool, target string) string {
	if used {
		return target
	}
	return ""
}
