package faults

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/spelling"
	"github.com/unibus/unibus/sut/store"
)

// varz is a part of what a node says about itself.
type varz struct {
	Version    string    `json:"version"`
	Tags       []string  `json:"tags"`
	ConfigLoad time.Time `json:"config_load_time"`
}

// knownNode checks a parameter that may name a node.
func knownNode(t cluster.Topology, key, name string) error {
	if _, ok := t.Node(cluster.NodeID(name)); !ok && name != "" {
		return fmt.Errorf("%s: no node is called %s", key, name)
	}
	return nil
}

func (c *console) node(id cluster.NodeID) (cluster.Node, error) {
	if n := cluster.Find(c.cluster, id); n != nil {
		return n, nil
	}
	return nil, refusef("%s is no member of the cluster", id)
}

// memberVictims leaves out the victims that have left the cluster, or have not joined it.
func (c *console) memberVictims() []cluster.NodeID {
	return slices.DeleteFunc(slices.Clone(c.Victims),
		func(id cluster.NodeID) bool { return cluster.Find(c.cluster, id) == nil })
}

// runningVictims finds the victims, and refuses one that cannot take a signal.
func (c *console) runningVictims(ctx context.Context) ([]cluster.Node, map[cluster.NodeID]cluster.State, error) {
	nodes, err := newTarget("find", c.Victims).nodes(c.cluster)
	if err != nil {
		return nil, nil, err
	}
	now, err := states(ctx, nodes)
	for _, n := range nodes {
		if s := now[n.ID()]; err == nil && (!s.Running || s.Paused) {
			err = refusef("%s is %s", n.ID(), describe(s))
		}
	}
	return nodes, now, err
}

// domainNodes lists the members in the JetStream domain of the action.
func (c *console) domainNodes() []cluster.Node {
	var ids []cluster.NodeID
	for _, site := range c.sites() {
		ids = append(ids, site.IDs()...)
	}
	return slices.DeleteFunc(slices.Clone(c.cluster.Nodes()),
		func(n cluster.Node) bool { return !slices.Contains(ids, n.ID()) })
}

func (c *console) varz(ctx context.Context, id cluster.NodeID) (v varz, err error) {
	n, err := c.node(id)
	if err == nil {
		err = observe.GetJSON(ctx, n.Endpoints().Monitor+"/varz", &v)
	}
	return v, err
}

// needRelease refuses an action that a node is too old for. Such a node would not answer at all.
func (c *console) needRelease(ctx context.Context, since string) error {
	for _, n := range c.domainNodes() {
		if v, err := c.varz(ctx, n.ID()); err == nil && spelling.ReleaseBefore(v.Version, since) {
			return refusef("it needs nats-server %s or later, and %s runs v%s", since, n.ID(), v.Version)
		}
	}
	return nil
}

// meta returns the meta group as its leader sees it. If two nodes claim to lead, it believes the
// one that more nodes follow.
func (c *console) meta(ctx context.Context) (*raftGroup, error) {
	nodes := c.domainNodes()
	views, _ := collect(nodes, func(n cluster.Node) (raftGroup, error) { // a node may be down
		var jsz struct {
			Meta raftGroup `json:"meta_cluster"`
		}
		err := observe.GetJSON(ctx, n.Endpoints().Monitor+"/jsz", &jsz)
		return jsz.Meta, err
	})
	votes := map[cluster.NodeID]int{}
	for _, v := range views {
		votes[v.Leader]++
	}
	var best *raftGroup
	for _, n := range nodes {
		if v := views[n.ID()]; v.Leader == n.ID() && (best == nil || votes[v.Leader] > votes[best.Leader]) {
			best = &v
		}
	}
	if best == nil {
		return nil, errors.New("the meta group has no leader")
	}
	return best, nil
}

// member finds a node in the meta group. A leader knows a node that it never met by its peer ID
// only.
func (g *raftGroup) member(id cluster.NodeID) (raftPeer, bool) {
	for _, p := range g.Replicas {
		if p.Name == id || p.ID == store.PeerID(string(id)) {
			return p, true
		}
	}
	return raftPeer{Name: id, Current: g.Leader == id}, g.Leader == id
}

// setMembers tells the cluster which nodes it has from now on.
func (c *console) setMembers(ids []cluster.NodeID) error {
	r, ok := c.cluster.(cluster.Resizable)
	if !ok {
		return fmt.Errorf("change the members: %w", ErrUnsupported)
	}
	r.SetMembers(ids...)
	return nil
}

// startCovered starts a node that is new, or has a new address. The network faults in force cover it
// first, or it would reach both sides of a partition.
func (c *console) startCovered(ctx context.Context, n cluster.Node) error {
	if c.inForce != nil {
		if err := followAll(ctx, c.cluster, c.inForce.all()); err != nil {
			return err
		}
	}
	return nodeError(n.ID(), "start", n.Start(ctx))
}

// stopWithin sends a signal that ends the daemon. It kills a daemon that still runs after grace.
func stopWithin(ctx context.Context, n cluster.Node, sig syscall.Signal, grace time.Duration) error {
	exited, err := exitsWithin(ctx, n, sig, grace)
	if err == nil && !exited {
		err = signalAndWait(ctx, n, syscall.SIGKILL, func() {})
	}
	if errors.Is(err, cluster.ErrNotRunning) {
		err = n.WaitExit(ctx)
	}
	return nodeError(n.ID(), "stop", err)
}

// exitsWithin sends a signal, and reports whether the daemon exits in time.
func exitsWithin(ctx context.Context, n cluster.Node, sig syscall.Signal, limit time.Duration) (bool, error) {
	if err := n.Signal(ctx, sig); err != nil {
		return false, err
	}
	bound, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := n.WaitExit(bound)
	if err != nil && ctx.Err() == nil && (bound.Err() != nil || errors.Is(err, context.DeadlineExceeded)) {
		return false, nil
	}
	return err == nil, err
}

// probeHealth sees that a URL of the node answers 200. It gives up if the daemon has exited.
func probeHealth(n cluster.Node, url string) probeFunc {
	return func(ctx context.Context) (Observation, error) {
		if s, err := n.State(ctx); err == nil && !s.Running {
			return Observation{}, fmt.Errorf("%w: %s is %s: %s", errNoEffect, n.ID(), describe(s), lastLogLine(ctx, n))
		}
		code, body, err := observe.Get(ctx, url)
		if err != nil {
			return Observation{}, nodeError(n.ID(), "probe", err)
		}
		return observed(code == http.StatusOK, "%s answers %s with %d %.300s", n.ID(), url[strings.LastIndex(url, "/"):],
			code, strings.TrimSpace(string(body)))
	}
}

func lastLogLine(ctx context.Context, n cluster.Node) string {
	b, err := cluster.ReadLog(ctx, n)
	if err != nil {
		return err.Error()
	}
	text := strings.TrimSpace(string(b))
	return text[strings.LastIndexByte(text, '\n')+1:]
}

// probeVictims probes one victim after the other. The effect is there if all show it.
func (c *console) probeVictims(probe func(cluster.NodeID) (Observation, error)) (Observation, error) {
	all := Observation{InForce: true}
	var details []string
	for _, id := range c.Victims {
		o, err := probe(id)
		if err != nil {
			return o, err
		}
		all.InForce, details = all.InForce && o.InForce, append(details, o.Detail)
	}
	all.Detail = strings.Join(slices.Compact(details), "; ")
	return all, nil
}

func positive(key string, d Duration) error {
	if d <= 0 {
		return fmt.Errorf("%s must be longer than 0s", key)
	}
	return nil
}
