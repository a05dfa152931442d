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

	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/store"
)

// This file has the helpers with which operator actions (op.go) look up, query, start and stop nodes. They are mostly
// methods of console (op_console.go), one action's session with the cluster. Victims are the nodes that the step
// targets.

// varz is the part of a node's /varz response that actions use.
type varz struct {
	Version    string    `json:"version"`
	Tags       []string  `json:"tags"`
	ConfigLoad time.Time `json:"config_load_time"`
}

// checkNodeParam returns an error if the parameter key is set to a name that is not a node of the
// topology.
func checkNodeParam(t cluster.Topology, key, name string) error {
	if _, ok := t.Node(cluster.NodeID(name)); !ok && name != "" {
		return fmt.Errorf("%s: no node is called %s", key, name)
	}
	return nil
}

// node returns the member with the given ID. Its error, from refusef, wraps ErrRefused: the step is impossible, as
// opposed to one that the cluster failed to carry out.
func (c *console) node(id cluster.NodeID) (cluster.Node, error) {
	if n := cluster.Find(c.cluster, id); n != nil {
		return n, nil
	}
	return nil, refusef("%s is no member of the cluster", id)
}

// memberVictims returns the victims that are currently members of the cluster.
func (c *console) memberVictims() []cluster.NodeID {
	return slices.DeleteFunc(slices.Clone(c.Victims),
		func(id cluster.NodeID) bool { return cluster.Find(c.cluster, id) == nil })
}

// runningVictims returns the victims and their process states. It returns ErrRefused if a victim is
// stopped or paused, because such a node cannot handle a signal.
func (c *console) runningVictims(ctx context.Context) ([]cluster.Node, map[cluster.NodeID]cluster.State, error) {
	nodes, err := newTarget("find", c.Victims).nodes(c.cluster) // "find" only names the operation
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

// domainNodes returns the cluster members in the action's JetStream domain.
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

// requireRelease returns ErrRefused if a reachable node in the domain runs a nats-server release
// older than since. Such a node might not respond to the request at all, which would look like a
// cluster failure.
func (c *console) requireRelease(ctx context.Context, since string) error {
	for _, n := range c.domainNodes() {
		if v, err := c.varz(ctx, n.ID()); err == nil && release.Before(v.Version, since) {
			return refusef("it needs nats-server %s or later, and %s runs v%s", since, n.ID(), v.Version)
		}
	}
	return nil
}

// fetchMetaGroup returns the meta group as reported by its leader. If several nodes claim to be the leader,
// it picks the one that the most nodes name as their leader.
func (c *console) fetchMetaGroup(ctx context.Context) (*raftGroup, error) {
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

// member looks up a node in the meta group. It also matches by peer ID, because a leader does not
// know the name of a node that it has never heard from.
func (g *raftGroup) member(id cluster.NodeID) (raftPeer, bool) {
	for _, p := range g.Replicas {
		if p.Name == id || p.ID == store.PeerID(string(id)) {
			return p, true
		}
	}
	// The leader does not list itself among the replicas.
	return raftPeer{Name: id, Current: g.Leader == id}, g.Leader == id
}

// setMembers updates the list of cluster members that the backend (containers, processes or the simulation) keeps. It
// does not change Raft membership.
func (c *console) setMembers(ids []cluster.NodeID) error {
	r, ok := c.cluster.(cluster.Resizable)
	if !ok {
		return fmt.Errorf("change the members: %w", ErrUnsupported)
	}
	r.SetMembers(ids...)
	return nil
}

// startUnderActiveFaults starts a node that is new or has a new address. It first extends the
// active network faults to the node, which would otherwise reach both sides of a partition.
func (c *console) startUnderActiveFaults(ctx context.Context, n cluster.Node) error {
	if c.activeFaults != nil {
		if err := refreshAllRules(ctx, c.cluster, c.activeFaults.all()); err != nil {
			return err
		}
	}
	return nodeError(n.ID(), "start", n.Start(ctx))
}

// stopWithin sends sig to stop the daemon, and kills the daemon if it is still running after grace.
func stopWithin(ctx context.Context, n cluster.Node, sig syscall.Signal, grace time.Duration) error {
	exited, err := exitsWithin(ctx, n, sig, grace)
	if err == nil && !exited {
		err = signalAndWait(ctx, n, syscall.SIGKILL, func() {})
	}
	if errors.Is(err, cluster.ErrNotRunning) {
		err = n.WaitExit(ctx) // it had exited before the signal, which is as good as stopping it
	}
	return nodeError(n.ID(), "stop", err)
}

// exitsWithin sends sig and reports whether the daemon exits within limit.
func exitsWithin(ctx context.Context, n cluster.Node, sig syscall.Signal, limit time.Duration) (bool, error) {
	if err := n.Signal(ctx, sig); err != nil {
		return false, err
	}
	waitCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := n.WaitExit(waitCtx)
	// Running into limit is a result. Only the end of the caller's context is an error.
	if err != nil && ctx.Err() == nil && (waitCtx.Err() != nil || errors.Is(err, context.DeadlineExceeded)) {
		return false, nil
	}
	return err == nil, err
}

// probeHealth returns a probe whose goal is that url responds with status 200. If n's daemon has
// exited, the probe returns errNoEffect, which ends the wait.
func probeHealth(n cluster.Node, url string) probeFunc {
	return func(ctx context.Context) (Observation, error) {
		if s, err := n.State(ctx); err == nil && !s.Running {
			return Observation{}, fmt.Errorf("%w: %s is %s: %s", errNoEffect, n.ID(), describe(s), lastLogLine(ctx, n))
		}
		code, body, err := observe.Get(ctx, url)
		if err != nil {
			return Observation{}, nodeError(n.ID(), "probe", err)
		}
		return probeResult(code == http.StatusOK, "%s answers %s with %d %.300s", n.ID(), url[strings.LastIndex(url, "/"):],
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

// probeVictims probes the victims in turn and combines the results. The goal must hold on all of
// them.
func (c *console) probeVictims(probe func(cluster.NodeID) (Observation, error)) (Observation, error) {
	all := Observation{InForce: true} // InForce means that the action's goal holds
	var details []string
	for _, id := range c.Victims {
		o, err := probe(id)
		if err != nil {
			return o, err
		}
		all.InForce = all.InForce && o.InForce
		details = append(details, o.Detail)
	}
	all.Detail = strings.Join(slices.Compact(details), "; ")
	return all, nil
}

func checkPositive(key string, d Duration) error {
	if d <= 0 {
		return fmt.Errorf("%s must be longer than 0s", key)
	}
	return nil
}
