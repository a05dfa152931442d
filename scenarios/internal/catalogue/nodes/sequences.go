// Package nodes has the scenarios that kill, stop, freeze and starve nodes.
package nodes

import (
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// Most of these times are shorter than an election or a start takes: the overlap is what is tested.
const (
	loopDown    = 200 * time.Millisecond
	loopUp      = 700 * time.Millisecond
	loopRounds  = 8
	huntDown    = 500 * time.Millisecond
	huntRounds  = 4
	restartHold = time.Second
	stormHold   = 800 * time.Millisecond
	stormGap    = 300 * time.Millisecond
	stormEdge   = stormHold + failover.ExtraDelay // the leader wakes during the election
	stormRounds = 3
	flapDown    = 400 * time.Millisecond
	flapUp      = 400 * time.Millisecond
	flapRounds  = 8
	pairLead    = time.Second
	pairHold    = catalogue.LeaderSilentFor
)

// faultSequence is a scenario of faults that follow one another.
type faultSequence struct {
	name, what string
	seconds    int
	nightly    bool
	rejoin     bool               // a fault waits until the last victim has rejoined
	needs      cluster.Capability // beside CapLifecycle
	faults     func(p *engine.Plan) engine.FaultSequence
}

// FaultSequences are what operators, supervisors and bad cables do.
func FaultSequences() []engine.Scenario {
	leader, follower := catalogue.OrdersLeader(), catalogue.OrdersFollower()
	return []engine.Scenario{
		faultSequence{
			name:    "rolling-restart",
			what:    "each node is restarted in turn, once the cluster has recovered from the previous restart",
			seconds: 25, nightly: true,
			faults: func(p *engine.Plan) engine.FaultSequence {
				var s engine.FaultSequence
				for _, id := range p.ShuffledNodes() {
					s = append(s, engine.ThenConverge(engine.Single("restart", faults.Restart(), faults.Nodes(id), restartHold, 0)))
				}
				return s
			},
		}.scenario(),
		faultSequence{
			name: "crash-loop", what: "a node is killed repeatedly, right after each restart", seconds: 20, nightly: true,
			faults: func(p *engine.Plan) engine.FaultSequence {
				node := faults.Nodes(p.ShuffledNodes()[0])
				return engine.Repeat(loopRounds, engine.Single("kill", faults.Kill(), node, loopDown, loopUp))
			},
		}.scenario(),
		faultSequence{
			name: "leader-hunt", what: "each new stream leader is killed in turn", seconds: 15, rejoin: true,
			faults: func(*engine.Plan) engine.FaultSequence {
				return engine.Repeat(huntRounds, engine.Single("kill", faults.Kill(), leader, huntDown, 0))
			},
		}.scenario(),
		faultSequence{
			name:    "pause-storm",
			what:    "leaders and random nodes are frozen in turn, for shorter and for longer than an election takes",
			seconds: 50, nightly: true,
			faults: func(*engine.Plan) engine.FaultSequence {
				return engine.Repeat(stormRounds,
					engine.Single("pause", faults.Pause(), faults.Random(1), stormHold, stormGap),
					engine.Single("pause", faults.Pause(), leader, stormEdge, stormGap),
					engine.Single("pause", faults.Pause(), leader, catalogue.LeaderSilentFor, stormGap))
			},
		}.scenario(),
		faultSequence{
			name: "flapping-link",
			what: "the link between two nodes flaps, going down and up faster than an election can complete", seconds: 20,
			needs: cluster.CapPartition,
			faults: func(p *engine.Plan) engine.FaultSequence {
				link := faults.Nodes(p.ShuffledNodes()[:2]...)
				return engine.Repeat(flapRounds, engine.Single("cut", faults.CutLinks(), link, flapDown, flapUp))
			},
		}.scenario(),
		faultSequence{
			name: "two-faults", what: "the leader is killed, paused and restarted while a follower has a slow or lossy network",
			seconds: 47, nightly: true, needs: cluster.CapNetwork,
			faults: func(*engine.Plan) engine.FaultSequence {
				pair := func(slow string, bad faults.Constructor, name string, fault faults.Constructor) engine.FaultPhase {
					return engine.ThenConverge(engine.During(
						engine.Single(slow, bad, follower, 0, 0), engine.Single(name, fault, leader, pairHold, 0), pairLead))
				}
				return engine.FaultSequence{
					pair("slow", faults.Latency(faults.DefaultDelay, faults.DefaultJitter, 1), "kill", faults.Kill()),
					pair("throttle", faults.LimitBandwidth(faults.DefaultBandwidth), "pause", faults.Pause()),
					pair("lossy", faults.PacketLoss(faults.DefaultLoss), "restart", faults.Restart()),
				}
			},
		}.scenario(),
	}
}

func (f faultSequence) steps(p *engine.Plan) []engine.Step {
	steps := []engine.Step{engine.Mark("faults")}
	for _, s := range f.faults(p).Steps("fault") {
		steps = append(steps, s)
		if f.rejoin && s.Spec.Verb == verb.Heal {
			steps = append(steps, catalogue.UntilRejoined(s.Spec.Of))
		}
	}
	return catalogue.UnderLoad(traffic.Standard(p), append(steps, engine.Converge("after the last fault"),
		waitfor.Evidence("faults-end"), engine.Mark("faults-end"))...)
}

func (f faultSequence) scenario() engine.Scenario {
	needs := []cluster.Capability{cluster.CapLifecycle}
	if f.needs != "" {
		needs = append(needs, f.needs)
	}
	return engine.Scenario{
		Name: f.name, Family: "sequence", Seconds: f.seconds, Nightly: f.nightly, Needs: needs,
		Doc:   f.what + ": no acknowledged write is lost, and writes continue",
		Steps: f.steps,
		Claims: func(r *engine.Run) []reports.Claim {
			w := engine.Window("faults", "faults-end")
			return append(traffic.StandardClaims(r, traffic.Minimum{Acked: 200, KVOps: 100},
				check.Preconditions{MinOps: 400, MinBefore: 100, MinDuring: 20, MinAfter: 20}),
				catalogue.WritesContinue("write-gap",
					catalogue.Writes{Window: w, MaxGap: catalogue.MaxMultiFaultGap, MinAcked: 50}),
				catalogue.WritersRecover(w),
				traffic.NoFalseReady())
		},
	}
}
