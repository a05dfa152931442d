package engine

import (
	"context"
	"time"

	"github.com/unibus/unibus/scenarios/workload"
)

// Step is one action of a scenario.
type Step struct {
	Name string // shown while the step runs
	Kind StepKind
	Do   func(ctx context.Context, r *Run) error
	// What claims depend on: the fault that the step injects, "kill", and the clients that it starts.
	Fault   string
	Clients []workload.Workload

	// Spec is the step as data. Its Verb is "" for a step that [Do] has made.
	Spec StepSpec

	follows  bool          // on a time line it waits for the step before it
	accounts []string      // of its clients
	limit    time.Duration // of a wait for a condition; 0 for other steps
}

// StepKind tells apart the steps that claims refer to or count.
type StepKind string

// Kinds of steps.
const (
	KindMark     StepKind = "mark"     // see [Mark]
	KindConverge StepKind = "converge" // see [Converge]
	KindInject   StepKind = "inject"   // see [Inject]
)

// Do is a step that a scenario defines itself. An error means that the harness failed, and the
// verdict is inconclusive. Use [ClusterFailed] for an error that is the cluster's: the steps end
// there too, and the claims decide.
func Do(name string, do func(ctx context.Context, r *Run) error) Step {
	return Step{Name: name, Do: do}
}
