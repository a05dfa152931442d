package features

import (
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Each task goes to two consumers with priority groups.
const (
	tasksStream      = "TASKS"
	pinnedConsumer   = "pinned"
	overflowConsumer = "overflow"

	taskRate    = 5 // of each of three publishers, a second
	takeRate    = 5 // of the client that others help, a second
	helpFrom    = 5 // pending tasks
	pinnedFor   = 4 * time.Second
	taskKillFor = 3 * time.Second
)

// PriorityGroups kills one node after the other, and so every leader of the consumers.
func PriorityGroups() engine.Scenario {
	consumers := []string{pinnedConsumer, overflowConsumer}
	return engine.Scenario{
		Name: "priority-groups", Family: "priority-groups", Seconds: 50, Nightly: true,
		Doc: "each node is killed while one consumer pins a client and clients of another one help when much is pending: " +
			"only the right clients get messages, and none is lost",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			tasks := &workload.WorkQueue{Target: tasksStream, Rate: taskRate, Consumers: consumers,
				Priorities: map[string]workload.Priority{pinnedConsumer: {Pinned: pinnedFor},
					overflowConsumer: {MinPending: helpFrom, TakeRate: takeRate}}}
			var steps []engine.Step
			for _, id := range p.Nodes() {
				name := fmt.Sprintf("kill-%s", id)
				steps = append(steps, engine.Inject(name, faults.Kill(), faults.Nodes(id)),
					engine.Hold("one node down", taskKillFor), engine.Heal(name), engine.Converge("after "+name),
					engine.MoreOps(traffic.OpsBetween))
			}
			return traffic.UnderLoad([]workload.Workload{tasks}, steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Claim("one-client-pinned", "While a client is pinned, no other one gets messages, also after the leader "+
					"of the consumer was killed.",
					check.PriorityGroup{Target: tasksStream, Consumer: pinnedConsumer, Pinned: true, MinDeliveries: 100}),
				engine.Claim("help-when-pending", fmt.Sprintf("Clients that help get messages only while at least %d are "+
					"pending.", helpFrom),
					check.PriorityGroup{Target: tasksStream, Consumer: overflowConsumer, MinDeliveries: 100}),
				engine.Claim("tasks-reach-both", "A task stays until both consumers have acknowledged it, and no longer.",
					check.WorkQueue{Target: tasksStream, MinAcked: 100, MinHandled: 200, Consumers: consumers}),
				engine.ConsumersAgree("BUS/"+tasksStream+"/"+pinnedConsumer, "BUS/"+tasksStream+"/"+overflowConsumer),
				engine.Converged(r), nodesAgree("BUS/" + tasksStream), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 200, MinBefore: 50, MinDuring: 10, MinAfter: 20,
					Drained: []string{tasksStream}}),
			}
		},
	}
}
