package plan

import (
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
)

// goStepVerb is the verb of a step that exists only as Go code. The step's label is its description.
const goStepVerb = "do"

// FromScenario describes one run of a scenario that is written in Go, including its setup and verification steps. The
// result can be printed but not run.
func FromScenario(s engine.Scenario, run *engine.Plan) Plan {
	p := Plan{Name: s.Name, Doc: s.Doc, Kind: run.Kind, Topology: s.Layout(),
		Sync: s.Cluster.Sync, Config: s.Cluster.Config,
		FileSystem: s.Cluster.FileSystem, FailoverAfter: faults.Duration(s.Cluster.FailoverAfter),
		Workloads: []load.Spec{}, RedactedParts: []string{"the code of its clients and claims"}}
	for _, step := range s.Steps(run) {
		if step.Spec.Verb == "" {
			step.Spec = engine.StepSpec{Verb: goStepVerb, Label: step.Name}
		}
		p.Steps = append(p.Steps, step.Spec)
		for _, w := range step.Clients {
			p.Workloads = append(p.Workloads, load.Spec{Do: w.Name()})
		}
	}
	return p
}
