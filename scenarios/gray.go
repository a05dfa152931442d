package scenarios

import (
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	grayFor = 20 * time.Second
	grayGap = 15 // seconds

	heavyLoss  = 200 // packets in a thousand: TCP still works, slowly
	farDelay   = 200 * time.Millisecond
	farJitter  = 50 * time.Millisecond
	nearbyMS   = 20
	shaperSeed = 1
)

// grayFailures are nodes that are neither healthy nor down.
func grayFailures() []engine.Scenario {
	leader, follower := ordersLeader(), ordersFollower()
	garbled := agent.Impairment{Corrupt: faults.DefaultCorrupt, Duplicate: faults.DefaultDuplicate,
		Reorder: faults.DefaultReorder, DelayMS: nearbyMS, Seed: shaperSeed}
	farLossy := agent.Impairment{DelayMS: float64(farDelay.Milliseconds()), JitterMS: float64(farJitter.Milliseconds()),
		Loss: faults.DefaultLoss, Seed: shaperSeed}
	lossy := agent.Impairment{Loss: heavyLoss, Seed: shaperSeed}
	return []engine.Scenario{
		gray("gray-network", "the leader loses 5 %, then 20 % of its packets, then is 200 +- 50 ms away", cluster.CapNetwork,
			faultPhase{"some-loss", faults.PacketLoss(faults.DefaultLoss), leader},
			faultPhase{"heavy-loss", faults.PacketLoss(heavyLoss), leader},
			faultPhase{"far-away", faults.Latency(farDelay, farJitter, shaperSeed), leader}),
		gray("gray-cpu", "the leader gets a twentieth of a processor", cluster.CapResources,
			faultPhase{"little-cpu", faults.LimitCPU(faults.DefaultCPU), leader}),
		gray("gray-connections", "the leader's connections become half-open, then its name server does not answer",
			cluster.CapNetwork, faultPhase{"half-open", faults.HalfOpen(), leader},
			faultPhase{"no-dns", faults.DNSFailure(), leader}),
		gray("gray-follower", "packets to a follower are corrupted, duplicated and reordered, then it gets 2 Mbit/s",
			cluster.CapNetwork, faultPhase{"garbled", faults.Impair("garbled", garbled, faults.Inbound), follower},
			faultPhase{"throttled", faults.LimitBandwidth(faults.DefaultBandwidth), follower}),
		gray("gray-one-way", "the leader is far away with 5 % loss in one direction, then loses 20 % of its outbound, then "+
			"of its inbound packets", cluster.CapNetwork,
			faultPhase{"far-lossy", faults.Impair("far-lossy", farLossy, faults.Outbound), leader},
			faultPhase{"loses-outbound", faults.Impair("loses-outbound", lossy, faults.Outbound), leader},
			faultPhase{"loses-inbound", faults.Impair("loses-inbound", lossy, faults.Inbound), leader}),
	}
}

// gray degrades a node in one way after the other, and records who leads meanwhile.
func gray(name, what string, needs cluster.Capability, phases ...faultPhase) engine.Scenario {
	return engine.Scenario{
		Name: name, Family: "gray-failure", Seconds: 25 + 28*len(phases), Nightly: true,
		Doc:   what + ": no acknowledged write is lost, and writes go on",
		Needs: []cluster.Capability{cluster.CapLifecycle, needs},
		Steps: func(p *engine.Plan) []engine.Step {
			var steps []engine.Step
			if needs == cluster.CapClock { // a node whose clock is wrong exits by design
				steps = append(steps, engine.Supervise())
			}
			for _, ph := range phases {
				steps = append(steps, ph.steps(watchLeader(ph, grayFor))...)
			}
			return underLoad(traffic.Writers(p), steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for _, ph := range phases {
				cs = append(cs, writesGoOn(ph.name+"-write-gap", ph.window(), grayGap, 20), leaderWatched(ph, grayFor))
			}
			return append(append(cs, traffic.NoFalseReady()), traffic.WriterClaims(r, 300, 100,
				check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 100, MinAfter: 20})...)
		},
	}
}
