package faults

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// ResetConnections answers every TCP packet between the victims and the other nodes with RST, at
// both ends. Open connections break with their next packet, and new ones are refused.
func ResetConnections() Constructor {
	return connectionConstructor("reset-connections", agent.NetworkFault{Action: agent.ActionReset},
		measurement.judgeReset)
}

// HalfOpen silently drops the packets of all open connections between the victims and the other
// nodes. No end gets a reset, and new connections work.
func HalfOpen() Constructor {
	return connectionConstructor("half-open", agent.NetworkFault{Action: agent.ActionHalfOpen, ProbePort: routePort},
		measurement.judgeHalfOpen)
}

// connectionConstructor makes faults with rules on the victims alone. The probe tries a new
// connection over each of their links.
func connectionConstructor(name string, params agent.NetworkFault, judge func(measurement) finding) Constructor {
	rules := func(all, victims []cluster.NodeID) []rule {
		var rules []rule
		for _, v := range victims {
			rules = append(rules, rule{node: v, peers: except(all, v)})
		}
		return rules
	}
	return networkConstructor(name, rules, func(f *networkFault) {
		f.params, f.probeOthers = params, f.dialOpenLinks
		f.probe = func(ctx context.Context, _ cluster.Cluster, ends []end) ([]finding, error) {
			return f.betweenReadings(ctx, ends, judge, func(i int, m *measurement) (err error) {
				m.dials, err = ends[i].dialPeers(ctx, openTimeout)
				return err
			})
		}
	})
}

// judgeReset wants a RST for each attempt, and each RST counted by the kernel: without rules a RST
// means that the port is closed.
func (m measurement) judgeReset() finding {
	resets := 0
	for _, d := range m.dials {
		if d.Reset {
			resets++
		}
	}
	counted := m.after.SeenOut + m.after.SeenIn - m.before.SeenOut - m.before.SeenIn
	f := m.judge(resets == len(m.dials) && counted >= uint64(len(m.dials)), m.answeredDials() < len(m.dials))
	f.figures["dials_reset"] = float64(resets)
	f.detail = fmt.Sprintf(
		"rules active: %v; packets answered with RST: %d in, %d out; connection attempts reset: %d of %d",
		m.present(), m.after.SeenIn, m.after.SeenOut, resets, len(m.dials))
	return f
}

// judgeHalfOpen wants unacknowledged data on all old connections of the agent, and working new
// ones.
func (m measurement) judgeHalfOpen() finding {
	allDead := m.after.Probes > 0 && m.after.Unanswered == m.after.Probes && m.after.DroppedOut > 0
	answered := m.answeredDials()
	f := m.judge(allDead && answered == len(m.dials), answered < len(m.dials))
	f.figures["connections"], f.figures["probes"] = float64(m.after.Connections), float64(m.after.Probes)
	f.figures["unanswered"] = float64(m.after.Unanswered)
	f.detail = fmt.Sprintf("rules active: %v; connections cut off: %d; packets dropped: %d in, %d out; "+
		"test connections without an answer: %d of %d; new connections: %d of %d",
		m.present(), m.after.Connections, m.after.DroppedIn, m.after.DroppedOut,
		m.after.Unanswered, m.after.Probes, answered, len(m.dials))
	return f
}

// CutClients drops all packets to and from the victims' client port. Their routes work.
func CutClients() Constructor {
	return serviceConstructor("cut-clients", agent.NetworkFault{OwnPorts: []int{clientPort}}, dialOwnPort(clientPort))
}

// dropClients drops what clients send to the victims, or what the victims send to them.
func dropClients(d Direction) Constructor {
	params := agent.NetworkFault{OwnPorts: []int{clientPort}, In: d == Inbound, Out: d == Outbound}
	return serviceConstructor("cut-clients", params, dialOwnPort(clientPort))
}

// resetClients answers every packet of the victims' client port with RST.
func resetClients() Constructor {
	return networkConstructor("reset-connections", onVictims, func(f *networkFault) {
		f.ownPort, f.params = true, agent.NetworkFault{Action: agent.ActionReset, OwnPorts: []int{clientPort}}
		f.probe = func(ctx context.Context, _ cluster.Cluster, ends []end) ([]finding, error) {
			return f.betweenReadings(ctx, ends, measurement.judgeReset, func(i int, m *measurement) error {
				r, err := ends[i].loop().dial(ctx, clientPort, openTimeout)
				m.dials = map[cluster.NodeID]agent.DialResult{ends[i].id: r}
				return err
			})
		}
		f.probeOthers = func(ctx context.Context, c cluster.Cluster, exclude []cluster.NodeID) (Observation, bool, error) {
			up, err := running(ctx, c, cluster.IDs(c)) // a daemon that is down refuses connections too
			if err != nil {
				return Observation{}, false, err
			}
			others := slices.DeleteFunc(f.others(c, exclude), func(n cluster.Node) bool { return !slices.Contains(up, n.ID()) })
			return tryOthers(ctx, c, others, tryOwnPort(clientPort, func(r agent.DialResult) bool { return r.Connected }))
		}
	})
}

// DNSFailure drops the victims' DNS queries.
func DNSFailure() Constructor {
	return serviceConstructor("dns-failure", agent.NetworkFault{PeerPorts: []int{dnsPort}}, resolvePeer)
}

// tryFunc uses the service that a fault takes away from a node.
type tryFunc func(ctx context.Context, c cluster.Cluster, id cluster.NodeID,
	timeout time.Duration) (answered, attempts int, err error)

// serviceConstructor makes faults on certain ports of the victims, whatever the other end is.
func serviceConstructor(name string, params agent.NetworkFault, try tryFunc) Constructor {
	return networkConstructor(name, onVictims, func(f *networkFault) {
		f.ownPort, f.params = true, params
		f.probe = func(ctx context.Context, c cluster.Cluster, ends []end) ([]finding, error) {
			return f.betweenReadings(ctx, ends, measurement.judgeService, func(i int, m *measurement) (err error) {
				m.answered, m.attempts, err = try(ctx, c, ends[i].id, f.dialTimeout(m.before.Present))
				return err
			})
		}
		f.probeOthers = func(ctx context.Context, c cluster.Cluster, exclude []cluster.NodeID) (Observation, bool, error) {
			return tryOthers(ctx, c, f.others(c, exclude), try)
		}
	})
}

// onVictims gives each victim one rule without peers.
func onVictims(_, victims []cluster.NodeID) []rule {
	var rules []rule
	for _, v := range victims {
		rules = append(rules, rule{node: v})
	}
	return rules
}

// loop is the way from a node to its own address. It passes the rules for the node's ports as a
// client's packets do, but no rule for its peers. So a probe works on a single node, and on one
// that is cut off.
func (p peer) loop() link { return link{p, p, cluster.LinkClient} }

// dialOwnPort dials a port of a node from the node itself.
func dialOwnPort(port int) tryFunc {
	return tryOwnPort(port, func(r agent.DialResult) bool { return r.Answered })
}

func tryOwnPort(port int, works func(agent.DialResult) bool) tryFunc {
	return func(ctx context.Context, c cluster.Cluster, id cluster.NodeID,
		timeout time.Duration) (answered, attempts int, err error) {
		p, err := newPeer(cluster.Find(c, id))
		if err != nil {
			return 0, 0, err
		}
		r, err := p.loop().dial(ctx, port, timeout)
		return int(oneIf(works(r))), 1, err
	}
}

// resolvePeer resolves another node's name: a node finds its own in /etc/hosts.
func resolvePeer(ctx context.Context, c cluster.Cluster, id cluster.NodeID,
	timeout time.Duration) (answered, attempts int, err error) {
	p, err := newPeer(cluster.Find(c, id))
	if err != nil {
		return 0, 0, err
	}
	others := without(c, []cluster.NodeID{id})
	if len(others) == 0 {
		return 0, 0, fmt.Errorf("resolve a name on %s: %w: the cluster has a single node", id, ErrUnsupported)
	}
	r, err := agent.Resolve.Call(ctx, p.agent,
		agent.ResolveParams{Name: string(others[0].ID()), TimeoutMS: int(timeout.Milliseconds())})
	if len(r.Addresses) > 0 {
		answered = 1
	}
	return answered, 1, nodeError(id, "resolve a name on", err)
}

// judgeService wants no answer to any attempt, and their packets among the dropped ones.
func (m measurement) judgeService() finding {
	counted := m.after.DroppedOut + m.after.DroppedIn - m.before.DroppedOut - m.before.DroppedIn
	f := m.judge(m.answered == 0 && counted >= uint64(m.attempts), m.answered < m.attempts) //nolint:gosec // not negative
	f.figures["tried"], f.figures["answered"] = float64(m.attempts), float64(m.answered)
	f.detail = fmt.Sprintf("rules active: %v; packets dropped: %d in, %d out; attempts answered: %d of %d",
		m.present(), m.after.DroppedIn, m.after.DroppedOut, m.answered, m.attempts)
	return f
}

// tryOthers uses the service on nodes where it must work.
func tryOthers(ctx context.Context, c cluster.Cluster, nodes []cluster.Node, try tryFunc) (Observation, bool, error) {
	if len(nodes) == 0 {
		return Observation{}, false, nil
	}
	var mu sync.Mutex
	answered, attempts := 0, 0
	err := forEach(nodes, func(n cluster.Node) error {
		a, k, err := try(ctx, c, n.ID(), openTimeout)
		mu.Lock()
		defer mu.Unlock()
		answered, attempts = answered+a, attempts+k
		return err
	})
	return Observation{
		InForce: answered < attempts,
		Detail:  fmt.Sprintf("attempts on other nodes answered: %d of %d", answered, attempts),
		Figures: map[string]float64{"tried": float64(attempts), "answered": float64(answered)},
	}, err == nil, err
}
