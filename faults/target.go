package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// target is what all faults have: a name and victims.
type target struct {
	fault   string // "kill"
	victims []cluster.NodeID
}

func newTarget(fault string, victims []cluster.NodeID) target {
	var once []cluster.NodeID
	for _, v := range victims {
		if !slices.Contains(once, v) {
			once = append(once, v)
		}
	}
	return target{fault: fault, victims: once}
}

// Name is "kill[n1,n2]".
func (t target) Name() string { return t.fault + "[" + joinIDs(t.victims) + "]" }

func joinIDs(ids []cluster.NodeID) string { return strings.Join(cluster.Names(ids), ",") }

// Victims are the nodes that the fault hits.
func (t target) Victims() []cluster.NodeID { return slices.Clone(t.victims) }

// nodes finds the victims in the cluster.
func (t target) nodes(c cluster.Cluster) ([]cluster.Node, error) {
	if len(t.victims) == 0 {
		return nil, fmt.Errorf("%s: %w", t.fault, ErrNoVictims)
	}
	var out []cluster.Node
	for _, id := range t.victims {
		n := cluster.Find(c, id)
		if n == nil {
			return nil, fmt.Errorf("%s %q: %w", t.fault, id, ErrUnknownNode)
		}
		out = append(out, n)
	}
	return out, nil
}

// stoppedNodes finds the victims, and fails if one of them runs.
func (t target) stoppedNodes(ctx context.Context, c cluster.Cluster, doing string) ([]cluster.Node, error) {
	victims, err := t.nodes(c)
	if err != nil {
		return nil, err
	}
	now, err := states(ctx, victims)
	if err != nil {
		return nil, err
	}
	for _, v := range victims {
		if now[v.ID()].Running {
			return nil, nodeError(v.ID(), doing, cluster.ErrRunning)
		}
	}
	return victims, nil
}

// peers finds the victims' agents.
func (t target) peers(c cluster.Cluster) ([]peer, error) {
	victims, err := t.nodes(c)
	if err != nil {
		return nil, err
	}
	var out []peer
	for _, n := range victims {
		p, err := newPeer(n)
		if err != nil {
			return nil, err
		}
		out = append(out, p)
	}
	return out, nil
}

// observe probes every victim and sums up what was found.
func (t target) observe(ctx context.Context, c cluster.Cluster,
	probe func(context.Context, cluster.Node) (finding, error)) (Observation, error) {
	victims, err := t.nodes(c)
	if err != nil {
		return Observation{}, err
	}
	found, err := collect(victims, func(n cluster.Node) (finding, error) { return probe(ctx, n) })
	if err != nil {
		return Observation{}, err
	}
	return summarize(t.victims, found), nil
}

// peer is a node's agent and its address on the cluster's own network.
type peer struct {
	id    cluster.NodeID
	agent cluster.Agent
	addr  string
}

func newPeer(n cluster.Node) (peer, error) {
	if n == nil {
		return peer{}, ErrUnknownNode
	}
	a, ok := n.(cluster.Agented)
	if !ok {
		return peer{}, fmt.Errorf("reach agent of %s: %w", n.ID(), ErrUnsupported)
	}
	return peer{id: n.ID(), agent: a.Agent(), addr: a.PeerAddr()}, nil
}

// others returns the cluster's nodes that are neither victims nor excluded.
func (t target) others(c cluster.Cluster, exclude []cluster.NodeID) []cluster.Node {
	return without(c, slices.Concat(t.victims, exclude))
}

// without returns the cluster's nodes that are not excluded.
func without(c cluster.Cluster, exclude []cluster.NodeID) []cluster.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes()),
		func(n cluster.Node) bool { return slices.Contains(exclude, n.ID()) })
}

// forEach calls f for all items at once and joins the errors.
func forEach[T any](items []T, f func(T) error) error {
	return await.Each(len(items), func(i int) error { return f(items[i]) })
}

// collect calls f for all nodes at once. It returns the values of those that succeeded, and joins
// the errors.
func collect[T any](nodes []cluster.Node, f func(cluster.Node) (T, error)) (map[cluster.NodeID]T, error) {
	var mu sync.Mutex
	out := map[cluster.NodeID]T{}
	err := forEach(nodes, func(n cluster.Node) error {
		v, err := f(n)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		out[n.ID()] = v
		return nil
	})
	return out, err
}

func states(ctx context.Context, nodes []cluster.Node) (map[cluster.NodeID]cluster.State, error) {
	return collect(nodes, func(n cluster.Node) (cluster.State, error) {
		s, err := n.State(ctx)
		return s, nodeError(n.ID(), "read state of", err)
	})
}

// presence is how much of a fault a probe saw on one node.
type presence int

const (
	absent presence = iota
	partial
	full
)

// finding is what a probe measured on one node.
type finding struct {
	presence presence
	detail   string
	figures  map[string]float64
	since    time.Duration // how long the fault has been in force; 0 if the node cannot tell
}

// summarize makes one observation of the findings on all victims. The fault is in force if every
// victim has it.
func summarize(ids []cluster.NodeID, found map[cluster.NodeID]finding) Observation {
	o := Observation{Figures: map[string]float64{}, InForce: len(ids) > 0}
	var details []string
	seen := false
	for i, id := range ids {
		f := found[id]
		if i == 0 || f.since < o.Since {
			o.Since = f.since
		}
		o.InForce = o.InForce && f.presence == full
		seen = seen || f.presence != absent
		details = append(details, fmt.Sprintf("%s: %s", id, f.detail))
		for k, v := range f.figures {
			o.Figures[string(id)+"."+k] = v
		}
	}
	o.Partial = seen && !o.InForce
	o.Detail = strings.Join(details, "; ")
	return o
}

// summarizeOthers does the same for nodes that are no victims. The fault must be on none of them.
func summarizeOthers(found map[cluster.NodeID]finding) Observation {
	var ids []cluster.NodeID
	affected := false
	for id, f := range found {
		ids = append(ids, id)
		affected = affected || f.presence != absent
	}
	slices.Sort(ids)
	o := summarize(ids, found)
	o.InForce, o.Partial = affected, false
	return o
}

// observeOthers probes nodes that the fault must not hit. ok is false if there are none.
func observeOthers(nodes []cluster.Node,
	probe func(cluster.Node) (finding, error)) (o Observation, ok bool, err error) {
	if len(nodes) == 0 {
		return Observation{}, false, nil
	}
	found, err := collect(nodes, probe)
	if err != nil {
		return Observation{}, false, err
	}
	return summarizeOthers(found), true, nil
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
