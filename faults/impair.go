package faults

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// Impairments of the catalogue. They are a nuisance, not an outage. Chances are per thousand
// packets.
const (
	DefaultLoss      = 50
	DefaultDuplicate = 50
	DefaultCorrupt   = 50
	DefaultReorder   = 250
	// DefaultBandwidth is about what a loaded follower needs, in kbit/s.
	DefaultBandwidth = 2000
	// DefaultDelay and DefaultJitter are those of a remote data centre over a bad path.
	DefaultDelay  = 100 * time.Millisecond
	DefaultJitter = 20 * time.Millisecond
	// reorderDelay is the delay of the packets that others overtake.
	reorderDelay = 20 * time.Millisecond
)

// Direction says which packets are impaired.
type Direction int

// Directions, as seen from the victims.
const (
	BothDirections Direction = iota
	Outbound                 // what the victims send to other nodes
	Inbound                  // what other nodes send to the victims
)

// PacketLoss drops so many packets per thousand, in each direction.
func PacketLoss(permille int) Constructor {
	return Impair(withValue("packet-loss", permille, DefaultLoss), lossOf(permille), BothDirections)
}

// DuplicatePackets delivers so many packets per thousand twice, in each direction.
func DuplicatePackets(permille int) Constructor {
	return Impair(withValue("duplicate-packets", permille, DefaultDuplicate), duplicatesOf(permille), BothDirections)
}

// CorruptPackets flips one bit behind the IP header in so many packets per thousand, in each
// direction.
func CorruptPackets(permille int) Constructor {
	return Impair(withValue("corrupt-packets", permille, DefaultCorrupt), corruptionOf(permille), BothDirections)
}

// ReorderPackets delays packets by 20 ms and lets so many per thousand overtake the rest, in each
// direction.
func ReorderPackets(permille int) Constructor {
	return Impair(withValue("reorder-packets", permille, DefaultReorder), reorderingOf(permille), BothDirections)
}

func lossOf(permille int) agent.Impairment { return agent.Impairment{Loss: permille, Seed: 1} }
func duplicatesOf(permille int) agent.Impairment {
	return agent.Impairment{Duplicate: permille, Seed: 1}
}
func corruptionOf(permille int) agent.Impairment { return agent.Impairment{Corrupt: permille, Seed: 1} }

func reorderingOf(permille int) agent.Impairment {
	return agent.Impairment{Reorder: permille, DelayMS: agent.MS(reorderDelay), Seed: 1}
}

// LimitBandwidth limits what each victim sends to all other nodes together, and what each of those
// sends to the victims, in kbit/s.
func LimitBandwidth(kbit int) Constructor {
	return Impair(withValue("limit-bandwidth", kbit, DefaultBandwidth), agent.Impairment{RateKbit: kbit, Seed: 1},
		BothDirections)
}

// Latency delays what the victims send to other nodes by delay +- jitter, in order.
func Latency(delay, jitter time.Duration, seed uint64) Constructor {
	name := "latency"
	if delay != DefaultDelay || jitter != DefaultJitter {
		name = fmt.Sprintf("latency(%v+-%v)", delay, jitter)
	}
	return Impair(name, agent.Impairment{DelayMS: agent.MS(delay), JitterMS: agent.MS(jitter), Seed: seed}, Outbound)
}

func withValue(name string, value, standard int) string {
	if value == standard {
		return name
	}
	return fmt.Sprintf("%s(%d)", name, value)
}

// Impair makes any impairment of the links between the victims and all other nodes. Each direction
// is impaired on its own, where the packets are sent.
func Impair(name string, i agent.Impairment, d Direction) Constructor {
	rules := func(all, victims []cluster.NodeID) []rule { return impairedLinks(all, victims, d) }
	return networkConstructor(name, rules, func(f *networkFault) {
		f.params.Action, f.params.Impairment = agent.ActionImpair, i
		f.probe, f.probeOthers = f.measureLinks, f.measureOpenLinks
	})
}

func impairedLinks(all, victims []cluster.NodeID, d Direction) []rule {
	var rules []rule
	for _, n := range all {
		r := rule{node: n, oneWay: true}
		for _, p := range except(all, n) {
			if slices.Contains(victims, n) && d != Inbound || slices.Contains(victims, p) && d != Outbound {
				r.peers = append(r.peers, p)
			}
		}
		if len(r.peers) > 0 {
			rules = append(rules, r)
		}
	}
	return rules
}

// impairClients impairs what the victims send to their clients, and in both directions what they
// receive.
func impairClients(name string, i agent.Impairment, d Direction) Constructor {
	return networkConstructor(name, onVictims, func(f *networkFault) {
		f.params = agent.NetworkFault{Action: agent.ActionImpair, Impairment: i, OwnPorts: []int{clientPort}, Out: true,
			In: d == BothDirections && i.Duplicate == 0} // the agent can only duplicate what leaves
		f.ownPort, f.probe, f.probeOthers = true, f.measureLinks, f.measureOpenLinks
	})
}

func impairLink(name string, kind cluster.Link, i agent.Impairment, d Direction, seed uint64) (Constructor, error) {
	i.Seed = seed
	return onLink(name, kind, Impair(name, i, d), impairClients(name, i, d))
}

// The ranges of impairments are those that probes can tell from a good link, and from a dead one.
const (
	minPercent, maxPercent = 0.5, 90.0
	minLatency, maxLatency = Duration(5 * time.Millisecond), Duration(3 * time.Second)
	minRate, maxRate       = bandwidth(100), bandwidth(50_000)
)

type chanceParams struct {
	Percent float64      `json:"percent" doc:"share of the packets that are affected, 0.5 to 90"`
	Link    cluster.Link `json:"link" doc:"nodes, route, gateway, leaf, client, or all"`
}

func byChance(permille int, impairment func(permille int) agent.Impairment) paramSet {
	defaults := chanceParams{Percent: float64(permille) / 10, Link: linkNodes}
	return params(defaults, func(name string, p chanceParams, c Call) (Constructor, error) {
		fault, err := impairLink(name, p.Link, impairment(perMille(p.Percent)), BothDirections, c.Seed)
		return fault, cmp.Or(err, checkRange("percent", p.Percent, minPercent, maxPercent))
	})
}

type latencyParams struct {
	Delay     Duration     `json:"delay" doc:"added to each packet, 5ms to 3s"`
	Jitter    *Duration    `json:"jitter" doc:"how much the delay varies, up to the delay; default: a fifth of it"`
	Loss      float64      `json:"loss" doc:"percent of the packets that are lost too, 0.5 to 90"`
	Direction string       `json:"direction" doc:"outbound or both"`
	Link      cluster.Link `json:"link" doc:"nodes, route, gateway, leaf, client, or all"`
}

func latencyParamSet() paramSet {
	defaults := latencyParams{Delay: Duration(DefaultDelay), Direction: "outbound", Link: linkNodes}
	return params(defaults, func(name string, p latencyParams, c Call) (Constructor, error) {
		d, known := map[string]Direction{"outbound": Outbound, "both": BothDirections}[p.Direction]
		if !known {
			return nil, fmt.Errorf("direction cannot be %q; use outbound or both", p.Direction)
		}
		jitter := jitterOf(p.Delay, p.Jitter)
		i := agent.Impairment{DelayMS: p.Delay.ms(), JitterMS: jitter.ms(), Loss: perMille(p.Loss)}
		fault, err := impairLink(name, p.Link, i, d, c.Seed)
		return fault, cmp.Or(err, checkRange("delay", p.Delay, minLatency, maxLatency),
			checkRange("jitter", jitter, 0, p.Delay), checkRange("loss", cmp.Or(p.Loss, minPercent), minPercent, maxPercent))
	})
}

// jitterOf is the jitter that a step has given, or the usual share of its delay.
func jitterOf(delay Duration, given *Duration) Duration {
	if given != nil {
		return *given
	}
	return delay / Duration(DefaultDelay/DefaultJitter)
}

func (d Duration) ms() float64 { return agent.MS(time.Duration(d)) }

type bandwidthParams struct {
	Bandwidth bandwidth    `json:"bandwidth" doc:"the limit per second, 100kbit to 50Mbit"`
	Link      cluster.Link `json:"link" doc:"nodes, route, gateway, leaf, client, or all"`
}

func bandwidthParamSet() paramSet {
	defaults := bandwidthParams{Bandwidth: DefaultBandwidth, Link: linkNodes}
	return params(defaults, func(name string, p bandwidthParams, c Call) (Constructor, error) {
		fault, err := impairLink(name, p.Link, agent.Impairment{RateKbit: int(p.Bandwidth)}, BothDirections, c.Seed)
		return fault, cmp.Or(err, checkRange("bandwidth", p.Bandwidth, minRate, maxRate))
	})
}
