package nodes

import (
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	eventClients = 6  // senders, and as many subscribers: two of each start at each node
	eventRate    = 40 // per second and sender
	eventPairs   = 300
	stopGap      = 10 * time.Second
)

// GracefulStop stops each node as an operator does before maintenance.
func GracefulStop() engine.Scenario {
	var phases []catalogue.FaultPhase
	return engine.Scenario{
		Name: "graceful-stop", Family: "graceful-stop", Seconds: 25,
		Observe: engine.Observe{HealthHz: engine.ChartHz},
		Doc: "each node is stopped with SIGTERM under load: no message that a server accepted is lost, not even a core " +
			"NATS message",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			phases = nil
			var steps []engine.Step
			for _, id := range p.ShuffledNodes() {
				ph := catalogue.Phase("stop-"+string(id), faults.Stop(), faults.Nodes(id))
				phases = append(phases, ph)
				steps = append(steps, ph.StepsFromInjection(catalogue.AwaitInFlightReplies())...)
			}
			return catalogue.UnderLoad([]workload.Workload{
				traffic.Orders(), &workload.Subscribers{Clients: eventClients},
				&workload.Senders{Clients: eventClients, Rate: eventRate},
			}, steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			cs := []reports.Claim{
				traffic.StreamIntact(200), engine.Converged(r), engine.ReplicasAgree(traffic.OrdersReplicas),
				engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 50, MinAfter: 20,
					Drained: []string{traffic.OrdersStream}}),
			}
			maxGap := catalogue.LimitForBuild(r, catalogue.FastKillGap, stopGap)
			for _, ph := range phases {
				cs = append(cs, catalogue.WritesContinue(ph.Name+"-write-gap",
					catalogue.Writes{Window: ph.Window(), MaxGap: maxGap, MinAcked: 20}),
					engine.Claim(ph.Name+"-core-delivered", fmt.Sprintf("During %s, every core NATS message that a server accepted "+
						"reaches every subscriber that stays connected.", ph.Name),
						check.CoreDelivered{Window: ph.Window(), Target: workload.EventSubject, MinPairs: eventPairs,
							Clients:    []string{"sub-"},
							MinClients: eventClients}))
			}
			return cs
		},
	}
}
