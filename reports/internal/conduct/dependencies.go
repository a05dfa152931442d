package conduct

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file identifies dependencies: the instances that never use NATS, such as a database. The history does not show
// who uses a dependency, so a fault on a dependency may affect every other instance, as a fault on a server does.

// Dependencies returns the set of the instances that have no record other than starts, exits and log lines.
func Dependencies(h *history.History) map[string]bool {
	isDependency := map[string]bool{}
	for _, x := range h.Traffic {
		soFar, known := isDependency[x.Instance]
		ofProcess := x.Kind == history.AppStart || x.Kind == history.AppExit || x.Kind == history.AppLog
		isDependency[x.Instance] = ofProcess && (soFar || !known)
	}
	return isDependency
}

// HitsDependency reports whether a fault was injected into one of the given dependencies.
func HitsDependency(f history.FaultRun, dependencies map[string]bool) bool {
	return slices.ContainsFunc(f.Nodes, func(name string) bool { return dependencies[name] })
}
