package plan

import (
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
)

// ownStep is the verb of a step that only Go code has. Its label is its sentence.
const ownStep = "do"

// Of describes one run of a scenario that is written in Go, with every step of its frame. The
// result can be read, but not run.
func Of(s engine.Scenario, run *engine.Plan) Plan {
	p := Plan{Name: s.Name, Doc: s.Doc, Kind: run.Kind, Sync: s.Sync, Topology: s.Layout(), Config: s.Config,
		FileSystem: s.FileSystem, FailoverAfter: faults.Duration(s.FailoverAfter),
		Workloads: []load.Spec{}, Withheld: []string{"the code of its clients and claims"}}
	for _, step := range s.Steps(run) {
		if step.Spec.Verb == "" {
			step.Spec = engine.StepSpec{Verb: ownStep, Label: step.Name}
		}
		p.Steps = append(p.Steps, step.Spec)
		for _, w := range step.Clients {
			p.Workloads = append(p.Workloads, load.Spec{Do: w.Name()})
		}
	}
	return p
}
