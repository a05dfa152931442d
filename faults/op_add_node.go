package faults

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// This file defines add-node, a step of a chaos test that grows a running cluster as an operator would. The
// framework in op.go calls fits before any node starts, and prepare and then perform when the step's turn comes.
// The step succeeds once probe sees its goal. As for a fault, the nodes that the step names are called its victims.

// rejoinTimeout exceeds the five minutes for which a Raft leader ignores a removed peer
// (peerRemoveTimeout in nats-server), so that a node that was just removed can be added again.
const rejoinTimeout = 7 * time.Minute

type addNodeParams struct {
	Wipe    bool     `json:"wipe" doc:"empty the data directory first, for a node that was removed before"`
	Timeout Duration `json:"timeout" wait:"true" doc:"how long the node may take to join"`
}

func defineAddNode() Definition {
	return defineAction(Definition{
		Name: "add-node", Doc: "starts a new node, which joins its cluster",
		Mechanism: "the backend starts a spare node; it must be ready, and the meta leader must call it current",
	}, addNodeParams{Timeout: Duration(rejoinTimeout)}, func(p addNodeParams, c *console) (operation, error) {
		c.needs = []cluster.Capability{cluster.CapLifecycle, cluster.CapMembers}
		c.requires.Nodes = c.Target.Nodes
		if p.Wipe {
			c.needs = append(c.needs, cluster.CapStorage)
		}
		return &addNode{console: c, addNodeParams: p}, checkPositive("timeout", p.Timeout)
	})
}

type addNode struct {
	*console // the step's target, and the means to talk to the cluster
	addNodeParams
}

func (a *addNode) fits(t cluster.Topology) error {
	if len(a.Target.Nodes) == 0 {
		return errors.New("the target must name the new node, such as n4")
	}
	for _, id := range a.Target.Nodes {
		if site, ok := t.SiteOf(id); ok && len(site.Members()) < 2 {
			return fmt.Errorf("%s cannot join a single node, which is not clustered: start with two or more nodes", id)
		}
	}
	return nil
}

// prepare accepts a node that is already a member only if the node is running. perform does not start members, so
// it would wait for a stopped one in vain. A refusal blames the test's plan, not the cluster.
func (a *addNode) prepare(ctx context.Context) error {
	for _, id := range a.memberVictims() {
		s, err := cluster.Find(a.cluster, id).State(ctx)
		if err != nil {
			return err
		}
		if !s.Running {
			return refusef("%s is a member already, and does not run", id)
		}
	}
	return nil
}

func (a *addNode) perform(ctx context.Context) error {
	for _, id := range a.Victims {
		if cluster.Find(a.cluster, id) != nil {
			continue // already a member
		}
		if err := a.start(ctx, id); err != nil {
			return err
		}
	}
	return a.awaitEffect(ctx, time.Duration(a.Timeout), a.probe)
}

// start adds a spare node to the backend's list of members, wipes it if asked to, and starts it.
func (a *addNode) start(ctx context.Context, id cluster.NodeID) error {
	if err := a.setMembers(append(cluster.IDs(a.cluster), id)); err != nil {
		return err
	}
	n := cluster.Find(a.cluster, id)
	if n == nil {
		return nodeError(id, "add", ErrUnknownNode)
	}
	if a.Wipe {
		data, err := storage(n)
		if err == nil {
			_, err = data.Wipe(ctx)
		}
		if err != nil {
			return nodeError(id, "wipe", err)
		}
	}
	// Active network faults must cover the new node too, or it would reach both sides of a partition.
	return a.startUnderActiveFaults(ctx, n)
}

// probe checks that each new node is ready and, if it runs JetStream, current in the meta group. The
// observation's InForce field says whether that goal holds.
func (a *addNode) probe(ctx context.Context) (Observation, error) {
	return a.probeVictims(func(id cluster.NodeID) (Observation, error) {
		n := cluster.Find(a.cluster, id)
		if n == nil {
			return probeResult(false, "%s does not run", id)
		}
		ready, err := probeHealth(n, n.Endpoints().Ready)(ctx)
		if site, _ := a.cluster.Spec().Layout().SiteOf(id); err != nil || !ready.InForce || !site.HasJetStream() {
			return ready, err
		}
		meta, err := a.fetchMetaGroup(ctx)
		if err != nil {
			return Observation{}, err
		}
		peer, _ := meta.member(id)
		return probeResult(peer.Current, "the meta group has %s", meta)
	})
}
