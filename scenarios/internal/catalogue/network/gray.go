package network

import (
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	heavyLossPerMille = 200 // packets per thousand; TCP still works, but slowly
	farDelay          = 200 * time.Millisecond
	farJitter         = 50 * time.Millisecond
	garbledDelayMS    = 20 // packet delay of the "garbled" phase
	shaperSeed        = 1  // for the random choices of the packet impairments
)

// GrayFailures returns the scenarios in which a node's network or CPU is degraded, so that it is neither healthy
// nor down.
// Each catalogue.Phase is one fault on the leader or a follower of the test stream, and catalogue.GrayScenario runs its
// phases in order under load.
func GrayFailures() []engine.Scenario {
	leader, follower := catalogue.OrdersLeader(), catalogue.OrdersFollower()
	garbled := agent.Impairment{Corrupt: faults.DefaultCorrupt, Duplicate: faults.DefaultDuplicate,
		Reorder: faults.DefaultReorder, DelayMS: garbledDelayMS, Seed: shaperSeed}
	farLossy := agent.Impairment{DelayMS: float64(farDelay.Milliseconds()), JitterMS: float64(farJitter.Milliseconds()),
		Loss: faults.DefaultLoss, Seed: shaperSeed}
	lossy := agent.Impairment{Loss: heavyLossPerMille, Seed: shaperSeed}
	return []engine.Scenario{
		catalogue.GrayScenario("gray-network",
			"the leader has 5% packet loss, then 20% packet loss, then 200 +- 50 ms of latency",
			cluster.CapNetwork,
			catalogue.Phase("some-loss", faults.PacketLoss(faults.DefaultLoss), leader),
			catalogue.Phase("heavy-loss", faults.PacketLoss(heavyLossPerMille), leader),
			catalogue.Phase("far-away", faults.Latency(farDelay, farJitter, shaperSeed), leader)),
		catalogue.GrayScenario("gray-cpu", "the leader is limited to 5% of one CPU", cluster.CapResources,
			catalogue.Phase("little-cpu", faults.LimitCPU(faults.DefaultCPU), leader)),
		catalogue.GrayScenario("gray-connections",
			"the leader's connections become half-open, then its DNS queries get no answer",
			cluster.CapNetwork, catalogue.Phase("half-open", faults.HalfOpen(), leader),
			catalogue.Phase("no-dns", faults.DNSFailure(), leader)),
		catalogue.GrayScenario("gray-follower",
			"packets to a follower are corrupted, duplicated and reordered, then its bandwidth is limited to 2 Mbit/s",
			cluster.CapNetwork, catalogue.Phase("garbled", faults.Impair("garbled", garbled, faults.Inbound), follower),
			catalogue.Phase("throttled", faults.LimitBandwidth(faults.DefaultBandwidth), follower)),
		catalogue.GrayScenario("gray-one-way",
			"the leader has high outbound latency with 5% packet loss, then 20% outbound loss, then 20% "+
				"inbound loss", cluster.CapNetwork,
			catalogue.Phase("far-lossy", faults.Impair("far-lossy", farLossy, faults.Outbound), leader),
			catalogue.Phase("loses-outbound", faults.Impair("loses-outbound", lossy, faults.Outbound), leader),
			catalogue.Phase("loses-inbound", faults.Impair("loses-inbound", lossy, faults.Inbound), leader)),
	}
}
