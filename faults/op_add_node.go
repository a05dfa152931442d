package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// rejoinTimeout exceeds the five minutes for which a Raft leader ignores a removed peer
// (peerRemoveTimeout in nats-server).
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
		c.needs, c.requires.Nodes = []cluster.Capability{cluster.CapLifecycle, cluster.CapMembers}, c.Target.Nodes
		if p.Wipe {
			c.needs = append(c.needs, cluster.CapStorage)
		}
		return &addNode{c, p}, checkPositive("timeout", p.Timeout)
	})
}

type addNode struct {
	*console
	addNodeParams
}

func (a *addNode) fits(t cluster.Topology) error {
	if len(a.Target.Nodes) == 0 {
		return errors.New("the target must name the new node, such as n4")
	}
	for _, id := range a.Target.Nodes {
		if site, ok := t.SiteOf(id); ok && len(site.Members()) < 2 {
			return fmt.Errorf("%s cannot join a single node, which runs without a cluster: begin with two or more", id)
		}
	}
	return nil
}

// prepare accepts a node that is already a member only if the node is running.
func (a *addNode) prepare(ctx context.Context) error {
	for _, id := range a.memberVictims() {
		if s, err := cluster.Find(a.cluster, id).State(ctx); err != nil || !s.Running {
			return cmp.Or(err, refusef("%s is a member already, and does not run", id))
		}
	}
	return nil
}

func (a *addNode) perform(ctx context.Context) error {
	for _, id := range a.Victims {
		if cluster.Find(a.cluster, id) != nil {
			continue
		}
		if err := a.start(ctx, id); err != nil {
			return err
		}
	}
	return a.await(ctx, time.Duration(a.Timeout), a.probe)
}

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
	return a.startUnderActiveFaults(ctx, n)
}

// probe checks that each new node is ready and, if it runs JetStream, current in the meta group.
func (a *addNode) probe(ctx context.Context) (Observation, error) {
	return a.probeVictims(func(id cluster.NodeID) (Observation, error) {
		n := cluster.Find(a.cluster, id)
		if n == nil {
			return observed(false, "%s does not run", id)
		}
		ready, err := probeHealth(n, n.Endpoints().Ready)(ctx)
		if site, _ := a.cluster.Spec().Layout().SiteOf(id); err != nil || !ready.InForce || !site.HasJetStream() {
			return ready, err
		}
		meta, err := a.meta(ctx)
		if err != nil {
			return Observation{}, err
		}
		peer, _ := meta.member(id)
		return observed(peer.Current, "the meta group has %s", meta)
	})
}
