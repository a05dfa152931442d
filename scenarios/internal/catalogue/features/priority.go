package features

import (
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	tasksStream = "TASKS" // each task goes to two consumers with priority groups
	taskKillFor = 3 * time.Second
)

// PriorityGroups kills one node after the other, and so every leader of the consumers.
func PriorityGroups() engine.Scenario {
	tasks := workloadList{{Do: load.PriorityGroups, To: tasksStream}}
	return engine.Scenario{
		Name: "priority-groups", Family: "priority-groups", Seconds: 50, Nightly: true,
		Doc: "each node is killed in turn while clients read from a pinned_client consumer and an overflow consumer: only " +
			"eligible clients receive messages, and no message is lost",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			var steps []engine.Step
			for _, id := range p.Nodes() {
				name := fmt.Sprintf("kill-%s", id)
				steps = append(steps, engine.Inject(name, faults.Kill(), faults.Nodes(id)),
					engine.Hold("one node down", taskKillFor), engine.Heal(name), engine.Converge("after "+name),
					engine.MoreOps(traffic.OpsBetween))
			}
			return tasks.steps(p, func(load.Set) []engine.Step { return steps })
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return append(tasks.claims(r), engine.ConsumersAgree(tasks.createdNames(r, true)...),
				engine.Converged(r), nodesAgree(tasks.createdNames(r, false)...), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 200, MinBefore: 50, MinDuring: 10, MinAfter: 20,
					Drained: []string{tasksStream}}))
		},
	}
}
