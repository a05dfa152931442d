package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines move-stream, a step of a chaos test that moves a stream's replicas as an operator would. The
// framework in op.go calls fits before any node starts, and prepare and then perform when the step's turn comes.
// The step succeeds once probe sees its goal.
//
// A move by cluster or tags is an update of the stream's placement. A move off one node ("from") is a request in
// the system account.

type moveParams struct {
	Cluster string   `json:"cluster" doc:"move to this cluster"`
	Tags    []string `json:"tags" doc:"move to nodes with all these tags"`
	From    string   `json:"from" doc:"move one replica off this node: a name, leader or follower; not on membershipd"`
}

func defineMoveStream() Definition {
	return defineAction(Definition{
		Name: "move-stream", On: OnStream, Doc: "moves a stream to a cluster, to nodes with tags, or off a node",
		Mechanism: jetStreamMechanism + "all replicas must be current in their new places",
	}, moveParams{}, func(p moveParams, c *console) (operation, error) {
		switch {
		case p.Cluster == "" && len(p.Tags) == 0 && p.From == "":
			return nil, errors.New("a destination is needed: give 'cluster', 'tags' or 'from'")
		case p.Cluster != "" && p.From != "":
			return nil, errors.New("give cluster or from, not both: the replicas of a stream stay in one cluster")
		}
		if p.From != "" { // membershipd does not let system account users move streams
			c.requires.System = true
			c.requires.Only = cluster.NATSServer
		}
		return &move{console: c, moveParams: p}, nil
	})
}

type move struct {
	*console // the step's target, and the means to talk to the cluster
	moveParams

	before jetStreamInfo  // the stream info before the move
	from   cluster.NodeID // the From parameter with roles resolved; "" for a move by placement
	change history.Change // what the run's history records; probe fills in After
}

func (m *move) fits(t cluster.Topology) error {
	if len(t.Nodes()) == 1 {
		return errors.New("a single node cannot move a stream")
	}
	if _, ok := t.Site(m.Cluster); !ok && m.Cluster != "" {
		return fmt.Errorf("cluster: no cluster is called %s", m.Cluster)
	}
	if role := Role(m.From); role == RoleLeader || role == RoleFollower {
		return nil
	}
	return checkNodeParam(t, "from", m.From)
}

// prepare reads the stream info, and resolves "leader" or "follower" to a node. A refusal blames the test's plan,
// not the cluster.
func (m *move) prepare(ctx context.Context) (err error) {
	if m.before, err = m.read(ctx); err != nil {
		return err
	}
	group := m.before.Cluster
	m.from = cluster.NodeID(m.From)
	switch {
	case group == nil:
		return refusef("%s is on a server without a cluster", m.targetName())
	case Role(m.From) == RoleLeader:
		m.from = group.Leader
	case Role(m.From) == RoleFollower && len(group.Replicas) == 0:
		return refusef("%s has no follower", m.targetName())
	case Role(m.From) == RoleFollower:
		m.from = group.Replicas[m.Seed%uint64(len(group.Replicas))].Name // random, but repeatable from the step's seed
	}
	return nil
}

func (m *move) perform(ctx context.Context) error {
	placement := map[string]any{"cluster": m.Cluster, "tags": m.Tags}
	// write only builds the request; it is sent below.
	req := m.write("update", m.before.Config.with(config{"placement": placement}), nil)
	if m.from != "" {
		account := cmp.Or(m.Target.Account, m.cluster.Spec().Account())
		req = request{as: m.systemLogin(), subject: "$JS.API.ACCOUNT.STREAM.MOVE." + account + "." + m.Target.Stream,
			body: map[string]any{"server": m.from, "tags": m.Tags}}
	}
	m.change = history.Change{Kind: history.ChangeMoved, Before: m.before.Config.String()}
	// Send the request, wait until probe sees the goal, and record the change.
	return m.applyFunc(ctx, &m.change, copyTimeout, m.probe, func() error { return m.sendWithRetry(ctx, req, m.probe) })
}

// probe checks that the stream is in the requested place and has its original number of replicas.
// If the peers have changed, all followers must also be current.
func (m *move) probe(ctx context.Context) (Observation, error) {
	now, err := m.fetchInfo(ctx)
	if err != nil {
		return Observation{}, err
	}
	group := now.Cluster
	peers := now.Cluster.peers()
	m.change.After = now.Config.String()
	inCluster := group != nil && (m.Cluster == "" || group.Name == m.Cluster)
	// During a move the stream has both its old and its new peers, so the count shows when the move
	// has ended.
	arrived := inCluster && !slices.Contains(peers, m.from) && len(peers) == len(m.before.Cluster.peers())
	if arrived && m.from == "" && len(m.Tags) > 0 { // with "from", only the new replica needs the tags
		if arrived, err = m.allHaveTags(ctx, peers); err != nil {
			return Observation{}, err
		}
	}
	if arrived && !slices.Equal(peers, m.before.Cluster.peers()) {
		arrived = !slices.ContainsFunc(group.Replicas, func(p raftPeer) bool { return !p.Current })
	}
	return probeResult(arrived, "%s is on %s", m.targetName(), group)
}

// allHaveTags reports whether every given node lists all requested tags in its /varz.
func (m *move) allHaveTags(ctx context.Context, ids []cluster.NodeID) (bool, error) {
	for _, id := range ids {
		v, err := m.varz(ctx, id)
		if err != nil {
			return false, err
		}
		// nats-server stores its tags in lower case.
		if slices.ContainsFunc(m.Tags, func(tag string) bool { return !slices.Contains(v.Tags, strings.ToLower(tag)) }) {
			return false, nil
		}
	}
	return true, nil
}
