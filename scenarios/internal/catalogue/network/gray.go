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
	heavyLoss  = 200 // packets in a thousand: TCP still works, slowly
	farDelay   = 200 * time.Millisecond
	farJitter  = 50 * time.Millisecond
	nearbyMS   = 20
	shaperSeed = 1
)

// GrayFailures are nodes that are neither healthy nor down.
func GrayFailures() []engine.Scenario {
	leader, follower := catalogue.OrdersLeader(), catalogue.OrdersFollower()
	garbled := agent.Impairment{Corrupt: faults.DefaultCorrupt, Duplicate: faults.DefaultDuplicate,
		Reorder: faults.DefaultReorder, DelayMS: nearbyMS, Seed: shaperSeed}
	farLossy := agent.Impairment{DelayMS: float64(farDelay.Milliseconds()), JitterMS: float64(farJitter.Milliseconds()),
		Loss: faults.DefaultLoss, Seed: shaperSeed}
	lossy := agent.Impairment{Loss: heavyLoss, Seed: shaperSeed}
	return []engine.Scenario{
		catalogue.Gray("gray-network", "the leader loses 5 %, then 20 % of its packets, then is 200 +- 50 ms away",
			cluster.CapNetwork,
			catalogue.Phase("some-loss", faults.PacketLoss(faults.DefaultLoss), leader),
			catalogue.Phase("heavy-loss", faults.PacketLoss(heavyLoss), leader),
			catalogue.Phase("far-away", faults.Latency(farDelay, farJitter, shaperSeed), leader)),
		catalogue.Gray("gray-cpu", "the leader gets a twentieth of a processor", cluster.CapResources,
			catalogue.Phase("little-cpu", faults.LimitCPU(faults.DefaultCPU), leader)),
		catalogue.Gray("gray-connections", "the leader's connections become half-open, then its name server does not answer",
			cluster.CapNetwork, catalogue.Phase("half-open", faults.HalfOpen(), leader),
			catalogue.Phase("no-dns", faults.DNSFailure(), leader)),
		catalogue.Gray("gray-follower",
			"packets to a follower are corrupted, duplicated and reordered, then it gets 2 Mbit/s",
			cluster.CapNetwork, catalogue.Phase("garbled", faults.Impair("garbled", garbled, faults.Inbound), follower),
			catalogue.Phase("throttled", faults.LimitBandwidth(faults.DefaultBandwidth), follower)),
		catalogue.Gray("gray-one-way",
			"the leader is far away with 5 % loss in one direction, then loses 20 % of its outbound, then "+
				"of its inbound packets", cluster.CapNetwork,
			catalogue.Phase("far-lossy", faults.Impair("far-lossy", farLossy, faults.Outbound), leader),
			catalogue.Phase("loses-outbound", faults.Impair("loses-outbound", lossy, faults.Outbound), leader),
			catalogue.Phase("loses-inbound", faults.Impair("loses-inbound", lossy, faults.Inbound), leader)),
	}
}
