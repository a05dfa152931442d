package scenarios

import (
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	patientKills = 3 // kills that wait until the cluster has converged
	hastyKills   = 3 // kills that do not: they hit catch-up, where published bugs were found
	// killGap is the longest write gap. A split vote repeats an election of up to 9 s.
	killGap = 25 * time.Second
	// fastHastyGap is the same with fast failover. After a hasty kill the quorum needs a node that must
	// first sync every entry that it has missed.
	fastHastyGap = 10 * time.Second
)

// nodeKill kills leaders and followers in turn.
func nodeKill() engine.Scenario {
	return engine.Scenario{
		Name: "node-kill", Family: "node-kill", Seconds: 40,
		Observe: engine.Observe{MinDensity: 0.5},
		Doc: "the stream leader, the meta leader and a follower are killed in turn, first with time to recover between " +
			"kills and then without: no acknowledged write is lost, and writes continue",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			victims := []faults.Selector{catalogue.OrdersLeader(), faults.MetaLeader(), catalogue.OrdersFollower()}
			p.Rand.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })
			steps := []engine.Step{engine.Mark("kills")}
			for i := range patientKills {
				kill := catalogue.Phase(catalogue.KillLabel(i), faults.Kill(), victims[i%len(victims)])
				steps = append(steps, kill.Steps(catalogue.AwaitInFlightReplies(), waitfor.Evidence("kills-end"))...)
			}
			for i := range hastyKills {
				name := catalogue.KillLabel(patientKills + i)
				steps = append(steps, engine.Inject(name, faults.Kill(), victims[i%len(victims)]),
					engine.Hold("one node down", catalogue.NodeDownFor), engine.Heal(name), catalogue.UntilRejoined(name))
			}
			steps = append(steps, engine.Converge("after the last kill"),
				waitfor.Evidence("kills-end"), engine.Mark("kills-end"))
			return catalogue.UnderLoad(failingOverQuickly(p, traffic.Standard(p)), steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			kills := engine.Window("kills", "kills-end")
			cs := traffic.StandardClaims(r, traffic.Minimum{Acked: 300, KVOps: 200},
				check.Preconditions{MinOps: 800, MinBefore: 100, MinDuring: 100, MinAfter: 20})
			cs = append(append(cs, engine.ConsumersAgree(traffic.JobsConsumer)), killGaps(r, kills)...)
			cs = append(cs, catalogue.WritersRecover(kills), traffic.NoFalseReady())
			return append(cs, survivorsInRotation(r)...)
		},
	}
}

// killGaps bounds a fast failover apart from the catch-up that follows a hasty kill.
func killGaps(r *engine.Run, kills check.Window) []reports.Claim {
	if !r.FastFailover() {
		return []reports.Claim{catalogue.WritesContinue("write-gap",
			catalogue.Writes{Window: kills, MaxGap: killGap, MinAcked: 100})}
	}
	patient := engine.Window(kills.From, catalogue.KillLabel(patientKills-1)+"-end")
	return []reports.Claim{
		catalogue.WritesContinue("write-gap",
			catalogue.Writes{Window: patient, MaxGap: catalogue.FastKillGap, MinAcked: 20}),
		catalogue.WritesContinue("write-gap-with-catch-up",
			catalogue.Writes{Window: kills, MaxGap: fastHastyGap, MinAcked: 100}),
	}
}

// survivorsInRotation claims that load balancers keep the other nodes while one is down, also
// during elections.
func survivorsInRotation(r *engine.Run) (cs []reports.Claim) {
	if !r.Plan.Server().Promises(cluster.ServesDuringElections) {
		return nil
	}
	for i := range patientKills {
		name := catalogue.KillLabel(i)
		survivors := cluster.Names(r.Plan.Others(r.Chosen[name]...))
		cs = append(cs, engine.Claim("in-rotation-"+name,
			"While one node is down, the other nodes pass the health check for load balancers, even during elections.",
			check.HealthCheck{Probe: "traffic", Nodes: survivors, Window: engine.Window(name, name+"-end"),
				Want: check.WantAlways200, MinHz: catalogue.MinPollHz}))
	}
	return cs
}
