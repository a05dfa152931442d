package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// Ports on which nodes listen on the cluster's own network.
const (
	routePort  = 6222
	clientPort = 4222
	dnsPort    = 53
)

// networkFault acts on packets, through leased rules in the kernels of the nodes.
type networkFault struct {
	target
	id         string // unique: no two faults share rules
	minVictims int
	rules      rulesFunc
	only       cluster.Link       // the kind of link between nodes that it hits; "" for all
	ownPort    bool               // its rules name a port of the victims, and no peers
	params     agent.NetworkFault // the same for all nodes
	needs      cluster.Capability
	lease      lease

	mu    sync.Mutex
	plan  *networkPlan // since Inject; it keeps the nodes that leave
	addrs []string     // of the ends' peers, as the rules in force have them; nil if there are none

	// probe measures the fault at each end.
	probe func(ctx context.Context, c cluster.Cluster, ends []end) ([]finding, error)
	// probeOthers measures what the fault must not hit.
	probeOthers func(ctx context.Context, c cluster.Cluster, exclude []cluster.NodeID) (Observation, bool, error)
}

// rulesFunc lists the rules of a fault. all are the nodes of the cluster.
type rulesFunc func(all, victims []cluster.NodeID) []rule

// rule covers the packets that a node sends to its peers and, unless it is oneWay, those that it
// receives from them.
type rule struct {
	node   cluster.NodeID
	peers  []cluster.NodeID
	oneWay bool
}

var networkFaults atomic.Uint64

func networkConstructor(name string, rules rulesFunc, options ...func(*networkFault)) Constructor {
	return func(victims ...cluster.NodeID) Fault {
		t := newTarget(name, victims)
		f := &networkFault{target: t, id: fmt.Sprintf("%.100s#%d", t.Name(), networkFaults.Add(1)), minVictims: 1,
			rules: rules, needs: cluster.CapNetwork}
		for _, set := range options {
			set(f)
		}
		return f
	}
}

func atLeast(victims int) func(*networkFault) {
	return func(f *networkFault) { f.minVictims = victims }
}

// Needs lists the capabilities that a backend must have.
func (f *networkFault) Needs() []cluster.Capability { return []cluster.Capability{f.needs} }

// end is a node with rules.
type end struct {
	peer
	links  []link // over which it sends
	oneWay bool
}

// link is a direction between two nodes.
type link struct {
	from, to peer
	kind     cluster.Link
}

// networkPlan is the rules of a fault in one cluster.
type networkPlan struct {
	rules   []rule
	nodes   []cluster.Node
	victims []cluster.NodeID
	top     cluster.Topology
}

func (f *networkFault) planFor(c cluster.Cluster) (*networkPlan, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.plan != nil {
		return f.plan, nil
	}
	if _, err := f.nodes(c); err != nil {
		return nil, err
	}
	if len(f.victims) < f.minVictims {
		return nil, fmt.Errorf("%s: %w: want %d", f.Name(), ErrNoVictims, f.minVictims)
	}
	if len(c.Nodes()) < 2 && !f.ownPort {
		return nil, fmt.Errorf("%s: %w: the cluster has a single node", f.Name(), ErrUnsupported)
	}
	p := &networkPlan{nodes: c.Nodes(), victims: f.victims, top: c.Spec().Layout()}
	if p.rules = f.rulesIn(p.top, cluster.IDs(c), f.victims); len(p.rules) == 0 {
		return nil, fmt.Errorf("%s: %w: it would hit no %s", f.Name(), ErrNoVictims, f.linkName())
	}
	return p, nil
}

// ends lists every node that gets rules, with the addresses of the moment.
func (f *networkFault) ends(c cluster.Cluster) ([]end, error) {
	plan, err := f.planFor(c)
	if err != nil {
		return nil, err
	}
	return plan.ends()
}

func (p *networkPlan) ends() (out []end, err error) {
	peers := map[cluster.NodeID]peer{}
	for _, n := range p.nodes {
		if peers[n.ID()], err = newPeer(n); err != nil {
			return nil, err
		}
	}
	for _, r := range p.rules {
		e := end{peer: peers[r.node], oneWay: r.oneWay}
		for _, id := range r.peers {
			e.links = append(e.links, link{e.peer, peers[id], linkOf(p.top, r.node, id)})
		}
		out = append(out, e)
	}
	return out, nil
}

func (e end) peerAddrs() (addrs []string) {
	for _, l := range e.links {
		addrs = append(addrs, l.to.addr)
	}
	return addrs
}

func peerAddrs(ends []end) []string {
	addrs := []string{}
	for _, e := range ends {
		addrs = append(addrs, e.peerAddrs()...)
	}
	return addrs
}

// Inject sets the rules on all ends and keeps their lease.
func (f *networkFault) Inject(ctx context.Context, c cluster.Cluster) error {
	plan, err := f.planFor(c)
	if err != nil {
		return err
	}
	ends, err := plan.ends()
	if err != nil {
		return err
	}
	var peers []peer
	for _, e := range ends {
		peers = append(peers, e.peer)
	}
	f.lease.keep(ctx, peers, func(ctx context.Context) error {
		return errors.Join(f.refreshRules(ctx, c), f.renewJoined(ctx, c, idsOf(plan.nodes)))
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.plan, f.addrs = plan, peerAddrs(ends)
	return f.setRules(ctx, ends)
}

func (f *networkFault) setRules(ctx context.Context, ends []end) error {
	return forEach(ends, func(e end) error {
		p := f.params
		p.ID, p.Peers = f.id, e.peerAddrs()
		if !p.In && !p.Out {
			p.In, p.Out = !e.oneWay, true
		}
		if p.ProbePort != 0 && slices.ContainsFunc(e.links, func(l link) bool { return l.kind != cluster.LinkRoute }) {
			p.ProbePort = clientPort // the only port on which every node listens
		}
		_, err := agent.SetNetworkFault.Call(ctx, e.agent, p)
		return nodeError(e.id, f.fault, err)
	})
}

// Heal removes the rules on all ends.
func (f *networkFault) Heal(ctx context.Context, c cluster.Cluster) error {
	f.lease.end()
	f.mu.Lock()
	f.addrs = nil
	f.mu.Unlock()
	ends, err := f.ends(c)
	if err != nil {
		return err
	}
	return forEach(ends, func(e end) error {
		_, err := agent.ClearNetworkFault.Call(ctx, e.agent, agent.FaultID{ID: f.id})
		return nodeError(e.id, "heal "+f.fault+" of", err)
	})
}

// InForce measures the fault at all ends.
func (f *networkFault) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	if err := f.refreshRules(ctx, c); err != nil {
		return Observation{}, err
	}
	ends, err := f.ends(c)
	if err != nil {
		return Observation{}, err
	}
	findings, err := f.probe(ctx, c, ends)
	if err != nil {
		return Observation{}, err
	}
	found := map[cluster.NodeID]finding{}
	var ids []cluster.NodeID
	dropped := 0.0
	for i, e := range ends {
		found[e.id] = findings[i]
		ids = append(ids, e.id)
		dropped += findings[i].figures["dropped_in"] + findings[i].figures["dropped_out"]
	}
	o := summarize(ids, found)
	o.Figures["packets_dropped"] = dropped
	return o, nil
}

// measurement is what the kernel of one end says, before and after a probe, and what the probe saw.
type measurement struct {
	before, after agent.NetworkFaultState
	dials         map[cluster.NodeID]agent.DialResult
	udp           udpResult
	answered      int // attempts of another kind
	attempts      int
}

// betweenReadings reads the counters of all ends, runs a probe at each, and reads all counters
// again. A packet may be counted at either end, so no end is judged before all have been read.
func (f *networkFault) betweenReadings(ctx context.Context, ends []end, judge func(measurement) finding,
	probe func(i int, m *measurement) error) ([]finding, error) {
	all := make([]measurement, len(ends))
	read := func(into func(*measurement) *agent.NetworkFaultState) error {
		return await.Each(len(ends), func(i int) (err error) {
			*into(&all[i]), err = agent.ReadNetworkFault.Call(ctx, ends[i].agent, agent.FaultID{ID: f.id})
			return nodeError(ends[i].id, "read counters of", err)
		})
	}
	if err := read(func(m *measurement) *agent.NetworkFaultState { return &m.before }); err != nil {
		return nil, err
	}
	if err := await.Each(len(ends), func(i int) error { return probe(i, &all[i]) }); err != nil {
		return nil, err
	}
	if err := read(func(m *measurement) *agent.NetworkFaultState { return &m.after }); err != nil {
		return nil, err
	}
	out := make([]finding, len(ends))
	for i, m := range all {
		out[i] = judge(m)
		out[i].since = agent.Duration(m.after.SinceMS)
	}
	return out, nil
}

// present reports whether the rules were there all the time, with a valid lease.
func (m measurement) present() bool { return m.before.Present && m.after.Present }

func (m measurement) answeredDials() (n int) {
	for _, d := range m.dials {
		if d.Answered {
			n++
		}
	}
	return n
}

func (m measurement) figures() map[string]float64 {
	return map[string]float64{
		"rules": oneIf(m.present()), "dropped_in": float64(m.after.DroppedIn), "dropped_out": float64(m.after.DroppedOut),
		"dials": float64(len(m.dials)), "dials_answered": float64(m.answeredDials()), "lease_seconds": m.after.Remaining,
	}
}

// judge says that the fault is there if its rules were there all the time and its effect was shown.
// Rules alone are a part of the fault, and so are links or services that do not work yet, even
// without rules.
func (m measurement) judge(shown, broken bool) finding {
	f := finding{figures: m.figures()}
	switch {
	case m.present() && shown:
		f.presence = full
	case m.before.Present || m.after.Present || broken:
		f.presence = partial
	}
	return f
}

// judgeDropped judges an end whose links are cut.
func (m measurement) judgeDropped() finding {
	answered := m.answeredDials()
	counted := m.after.DroppedOut - m.before.DroppedOut
	f := m.judge(answered == 0 && counted >= uint64(len(m.dials)), answered < len(m.dials))
	f.detail = fmt.Sprintf("rules active: %v; packets dropped: %d in, %d out; connection attempts answered: %d of %d",
		m.present(), m.after.DroppedIn, m.after.DroppedOut, answered, len(m.dials))
	return f
}

// dialPeers tries a connection over each of the end's links, all at once.
func (e end) dialPeers(ctx context.Context, timeout time.Duration) (map[cluster.NodeID]agent.DialResult, error) {
	results := make([]agent.DialResult, len(e.links))
	err := await.Each(len(e.links), func(i int) (err error) {
		l := e.links[i]
		if e.oneWay {
			l.from, l.to = l.to, l.from
		}
		results[i], err = l.dial(ctx, l.kind.Port(), timeout)
		return err
	})
	out := map[cluster.NodeID]agent.DialResult{}
	for i, l := range e.links {
		out[l.to.id] = results[i]
	}
	return out, err
}

// dial tries a connection. A node that does not listen on the port refuses it, which is an answer
// too.
func (l link) dial(ctx context.Context, port int, timeout time.Duration) (agent.DialResult, error) {
	r, err := agent.Dial.Call(ctx, l.from.agent, agent.DialParams{
		Address: net.JoinHostPort(l.to.addr, strconv.Itoa(port)), TimeoutMS: int(timeout.Milliseconds()),
	})
	return r, nodeError(l.to.id, fmt.Sprintf("dial from %s to", l.from.id), err)
}

// ProbeOthers measures links or nodes that the fault must not hit.
func (f *networkFault) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	if _, err := f.ends(c); err != nil {
		return Observation{}, false, err
	}
	return f.probeOthers(ctx, c, exclude)
}

// dialOpenLinks tries connections over the links without rules.
func (f *networkFault) dialOpenLinks(ctx context.Context, c cluster.Cluster, exclude []cluster.NodeID) (Observation,
	bool, error) {
	links, err := f.openLinks(c, exclude)
	if err != nil {
		return Observation{}, false, err
	}
	return dialAll(ctx, links)
}

// dialClientPorts tries the client port over the links whose route port is cut.
func (f *networkFault) dialClientPorts(ctx context.Context, c cluster.Cluster, exclude []cluster.NodeID) (Observation,
	bool, error) {
	ends, err := f.ends(c)
	if err != nil {
		return Observation{}, false, err
	}
	var links []link
	for _, e := range ends {
		for _, l := range e.links {
			if !slices.Contains(exclude, l.from.id) && !slices.Contains(exclude, l.to.id) {
				links = append(links, link{l.from, l.to, cluster.LinkClient})
			}
		}
	}
	return dialAll(ctx, links)
}

// dialAll tries connections that must be answered.
func dialAll(ctx context.Context, links []link) (Observation, bool, error) {
	if len(links) == 0 {
		return Observation{}, false, nil
	}
	results := make([]agent.DialResult, len(links))
	err := await.Each(len(links), func(i int) (err error) {
		results[i], err = links[i].dial(ctx, links[i].kind.Port(), openTimeout)
		return err
	})
	if err != nil {
		return Observation{}, false, err
	}
	answered := 0
	o := Observation{Figures: map[string]float64{}}
	for i, l := range links {
		if results[i].Answered {
			answered++
		}
		o.Figures[fmt.Sprintf("%s_to_%s_ms", l.from.id, l.to.id)] = results[i].TookMS
	}
	o.Figures["dials"], o.Figures["dials_answered"] = float64(len(links)), float64(answered)
	o.InForce = answered < len(links)
	o.Detail = fmt.Sprintf("connection attempts over other links answered: %d of %d", answered, len(links))
	return o, true, nil
}

// openLinks lists the links without rules, in both directions, between nodes that are not excluded.
func (f *networkFault) openLinks(c cluster.Cluster, exclude []cluster.NodeID) ([]link, error) {
	ends, err := f.ends(c)
	if err != nil {
		return nil, err
	}
	hit := map[[2]cluster.NodeID]bool{}
	for _, e := range ends {
		for _, l := range e.links {
			hit[[2]cluster.NodeID{e.id, l.to.id}], hit[[2]cluster.NodeID{l.to.id, e.id}] = true, true
		}
	}
	var peers []peer
	for _, n := range without(c, exclude) {
		p, err := newPeer(n)
		if err != nil {
			return nil, err
		}
		peers = append(peers, p)
	}
	var links []link
	top := c.Spec().Layout()
	for _, a := range peers {
		for _, b := range peers {
			if kind := linkOf(top, a.id, b.id); kind != "" && !hit[[2]cluster.NodeID{a.id, b.id}] {
				links = append(links, link{a, b, kind})
			}
		}
	}
	return links, nil
}
