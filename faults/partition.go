package faults

import (
	"context"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// Isolate drops all packets between each victim and every other node. Clients still reach the
// victims.
func Isolate() Constructor {
	return dropConstructor("isolate", func(all, victims []cluster.NodeID) []rule {
		var rules []rule
		for _, n := range all {
			if slices.Contains(victims, n) {
				rules = append(rules, rule{node: n, peers: except(all, n)})
			} else {
				rules = append(rules, rule{node: n, peers: victims})
			}
		}
		return rules
	})
}

// Partition drops all packets between the victims and the other nodes. Each half stays connected.
func Partition() Constructor { return dropConstructor("partition", halves) }

// CutRoutes is Partition for the route port alone.
func CutRoutes() Constructor {
	return dropConstructor("cut-routes", halves, func(f *networkFault) {
		f.params.OwnPorts, f.params.PeerPorts = []int{routePort}, []int{routePort}
		f.only, f.probeOthers = cluster.LinkRoute, f.dialClientPorts
	})
}

func halves(all, victims []cluster.NodeID) []rule {
	var rules []rule
	for _, n := range all {
		other := slices.DeleteFunc(slices.Clone(all), func(o cluster.NodeID) bool {
			return slices.Contains(victims, o) == slices.Contains(victims, n)
		})
		if len(other) > 0 {
			rules = append(rules, rule{node: n, peers: other})
		}
	}
	return rules
}

// CutLinks drops all packets between the victims. Every other node still reaches each of them: with
// two victims of three nodes, the third one is a bridge.
func CutLinks() Constructor {
	return dropConstructor("cut-links", func(_, victims []cluster.NodeID) []rule {
		var rules []rule
		for _, v := range victims {
			rules = append(rules, rule{node: v, peers: except(victims, v)})
		}
		return rules
	}, atLeast(2))
}

// MajorityRing lets each victim hear a majority of the victims, no two the same. Of five nodes each
// is connected with its two neighbours. Of three nodes each hears one and is heard by the other, so
// that no two can connect.
func MajorityRing() Constructor {
	return dropConstructor("majority-ring", func(_, victims []cluster.NodeID) []rule {
		n := len(victims)
		hears := func(i, j int) bool { // the majority around i, with one more before it than after it if it is even
			after := (j - i + n) % n
			majority := n/2 + 1
			return after <= (majority-1)/2 || n-after <= majority/2
		}
		var rules []rule
		for j := range victims {
			r := rule{node: victims[j], oneWay: true}
			for i := range victims {
				if i != j && !hears(i, j) {
					r.peers = append(r.peers, victims[i])
				}
			}
			if len(r.peers) > 0 {
				rules = append(rules, r)
			}
		}
		return rules
	}, atLeast(3))
}

// DropInbound drops what other nodes send to the victims. What the victims send arrives.
func DropInbound() Constructor {
	return dropConstructor("drop-inbound", func(all, victims []cluster.NodeID) []rule {
		var rules []rule
		for _, n := range all {
			if peers := except(victims, n); len(peers) > 0 {
				rules = append(rules, rule{node: n, peers: peers, oneWay: true})
			}
		}
		return rules
	})
}

// DropOutbound drops what the victims send to other nodes. What those send arrives.
func DropOutbound() Constructor {
	return dropConstructor("drop-outbound", func(all, victims []cluster.NodeID) []rule {
		var rules []rule
		for _, v := range victims {
			rules = append(rules, rule{node: v, peers: except(all, v), oneWay: true})
		}
		return rules
	})
}

func except(all []cluster.NodeID, id cluster.NodeID) []cluster.NodeID {
	return slices.DeleteFunc(slices.Clone(all), func(o cluster.NodeID) bool { return o == id })
}

// dropConstructor makes faults that drop packets. Their probe tries connections over every cut
// link, and the other links must stay open.
func dropConstructor(name string, rules rulesFunc, options ...func(*networkFault)) Constructor {
	return networkConstructor(name, rules, slices.Concat([]func(*networkFault){func(f *networkFault) {
		f.needs, f.probe, f.probeOthers = cluster.CapPartition, f.dialCutLinks, f.dialOpenLinks
	}}, options)...)
}

// dialCutLinks wants rules at all ends, no answered attempt, and the attempts' packets among those
// that the kernel dropped.
//
// Where rules cover one direction, the peer dials the node that has them. That node's kernel drops
// the answer, which proves that the other direction is open.
func (f *networkFault) dialCutLinks(ctx context.Context, _ cluster.Cluster, ends []end) ([]finding, error) {
	return f.betweenReadings(ctx, ends, measurement.judgeDropped, func(i int, m *measurement) (err error) {
		m.dials, err = ends[i].dialPeers(ctx, f.dialTimeout(m.before.Present))
		return err
	})
}

const (
	// openTimeout is for a connection that should work. It allows for one lost packet, which TCP sends
	// again after a second.
	openTimeout = 2500 * time.Millisecond
	// freshTimeout is for a connection that should fail, in the first second after the injection. An
	// answer takes less than a millisecond, and the kernel must count the packet as dropped.
	freshTimeout = 8 * time.Millisecond
	freshFor     = time.Second
	// cutTimeout is for a connection that should fail, later.
	cutTimeout = 250 * time.Millisecond
)

func (f *networkFault) dialTimeout(present bool) time.Duration {
	switch {
	case !present:
		return openTimeout
	case f.lease.age() < freshFor:
		return freshTimeout
	default:
		return cutTimeout
	}
}
