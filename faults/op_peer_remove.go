package faults

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/store"
)

// This file defines the operator action peer-remove, which removes the nodes that a step selects
// (the victims) from one stream or from the whole cluster. The framework in op.go validates the
// step with fits before any node starts, and later calls prepare and then perform. A probe reads
// the cluster's state, and sets Observation.InForce if the action's goal has been reached.

// leaveRequestInterval is the minimum time between requests to remove a membershipd node.
const leaveRequestInterval = time.Second

type peerRemoveParams struct {
	Stream string `json:"stream" doc:"remove the node from this stream only; it stays in the cluster"`
}

func definePeerRemove() Definition {
	return defineAction(Definition{
		Name: "peer-remove", Traits: EndsProcess | traitDropsReplicas,
		Doc:       "removes a node from its cluster and stops it, or removes it from one stream; the node may be down",
		Mechanism: "a request to the JetStream API, or to membershipd's control API; the leader must no longer list the node",
	}, peerRemoveParams{}, func(p peerRemoveParams, c *console) (operation, error) {
		c.Target.Stream = p.Stream // the target's stream served only to select the victims
		c.Target.Consumer = ""
		if p.Stream != "" {
			return &removeReplica{c}, nil
		}
		c.needs = []cluster.Capability{cluster.CapLifecycle, cluster.CapMembers}
		c.requires.System = true // only the system account may remove a server
		return &removeServer{c}, nil
	})
}

// removeReplica removes the victims from one stream's Raft group.
type removeReplica struct{ *console }

func (r *removeReplica) fits(t cluster.Topology) error { return checkHasPeers(t) }

func checkHasPeers(t cluster.Topology) error {
	if len(t.Nodes()) == 1 {
		return errors.New("a single node has no peers to remove")
	}
	return nil
}

func (r *removeReplica) prepare(context.Context) error { return nil }

func (r *removeReplica) perform(ctx context.Context) error {
	for _, id := range r.Victims {
		gone := func(ctx context.Context) (Observation, error) { return r.probeRemoved(ctx, id) }
		if o, err := gone(ctx); err == nil && o.InForce {
			r.lastObservation = o // already removed; report this observation
			continue
		}
		remove := r.apiRequest("STREAM.PEER.REMOVE", map[string]any{"peer": id}, nil)
		// Send the request, with retries, until the node is gone, and record the change in the
		// history.
		err := r.applyFunc(ctx, &history.Change{Kind: history.ChangeMoved}, copyTimeout, gone,
			func() error { return r.sendWithRetry(ctx, remove, gone) })
		if err != nil {
			return err
		}
	}
	return nil
}

// probeRemoved is a probe whose goal is that none of the given nodes is a peer of the stream.
func (r *removeReplica) probeRemoved(ctx context.Context, ids ...cluster.NodeID) (Observation, error) {
	now, err := r.fetchInfo(ctx)
	if err != nil {
		return Observation{}, err
	}
	listed := slices.ContainsFunc(now.Cluster.peers(), func(id cluster.NodeID) bool { return slices.Contains(ids, id) })
	return probeResult(!listed, "%s is on %s", r.targetName(), now.Cluster)
}

func (r *removeReplica) probe(ctx context.Context) (Observation, error) {
	return r.probeRemoved(ctx, r.Victims...)
}

// removeServer removes the victims from the meta group, and then from the cluster under test.
type removeServer struct{ *console }

func (r *removeServer) fits(t cluster.Topology) error { return checkHasPeers(t) }

func (r *removeServer) prepare(context.Context) error {
	if len(r.memberVictims()) >= len(r.domainNodes()) {
		return refusef("no node would be left") // the step is at fault, not the cluster
	}
	return nil
}

func (r *removeServer) perform(ctx context.Context) error {
	for _, id := range r.memberVictims() {
		n, err := r.node(id)
		if err != nil {
			return err
		}
		gone := func(ctx context.Context) (Observation, error) { return r.probeRemoved(ctx, id) }
		if r.server().HasControlAPI() { // membershipd
			err = r.askToLeave(ctx, n)
		} else {
			err = r.sendWithRetry(ctx, request{as: r.systemLogin(), subject: "$JS.API.SERVER.REMOVE",
				body: map[string]any{"peer": id, "peer_id": store.PeerID(string(id))}}, gone)
		}
		if err == nil {
			err = r.awaitEffect(ctx, effectTimeout, gone)
		}
		if err == nil {
			err = r.retire(ctx, n)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// askToLeave removes a membershipd node in the same way as 'membershipd node remove'. It waits
// until the other running nodes are ready, and then repeats the removal request while they copy the
// node's streams and the node shuts down.
func (r *removeServer) askToLeave(ctx context.Context, n cluster.Node) error {
	for _, other := range r.domainNodes() {
		if s, err := other.State(ctx); err != nil || !s.Running || other.ID() == n.ID() {
			continue
		}
		if err := r.awaitEffect(ctx, copyTimeout, probeHealth(other, other.Endpoints().Ready)); err != nil {
			return err
		}
	}
	var lastRequestAt time.Time
	var removalStarted bool
	var response struct {
		Removed bool
		Waits   string // what the removal is still waiting for
	}
	return r.awaitEffect(ctx, copyTimeout, func(ctx context.Context) (Observation, error) {
		if o, err := r.probeRemoved(ctx, n.ID()); err == nil && o.InForce {
			return o, nil
		}
		s, err := n.State(ctx)
		if err == nil && time.Since(lastRequestAt) >= leaveRequestInterval {
			lastRequestAt = time.Now()
			err = r.requestOnce(ctx, request{as: Login{At: r.userLogin().At}, subject: "unibus.v1.nodes.remove",
				response: &response, body: map[string]any{"name": n.ID(), "down": !s.Running || s.Paused}})
			if removalStarted && errors.Is(err, ErrRefused) { // the node may already have stopped for good, so keep trying
				return Observation{Detail: err.Error()}, nil
			}
			removalStarted = removalStarted || err == nil
		}
		return Observation{InForce: response.Removed, Detail: response.Waits}, err
	})
}

// retire stops a removed node and drops it from the backend's members. If left running, the node
// would serve clients without JetStream.
func (r *removeServer) retire(ctx context.Context, n cluster.Node) error {
	sig := syscall.SIGTERM
	if s, err := n.State(ctx); err == nil && s.Paused {
		sig = syscall.SIGKILL // a frozen process cannot handle SIGTERM
	}
	if err := stopWithin(ctx, n, sig, exitBound); err != nil {
		return err
	}
	return r.setMembers(slices.DeleteFunc(cluster.IDs(r.cluster), func(id cluster.NodeID) bool { return id == n.ID() }))
}

// probeRemoved is a probe whose goal is that none of the given nodes is in the meta group.
func (r *removeServer) probeRemoved(ctx context.Context, ids ...cluster.NodeID) (Observation, error) {
	meta, err := r.fetchMetaGroup(ctx)
	if err != nil {
		return Observation{}, err
	}
	listed := slices.ContainsFunc(ids, func(id cluster.NodeID) bool { _, ok := meta.member(id); return ok })
	return probeResult(!listed, "the meta group has %s", meta)
}

func (r *removeServer) probe(ctx context.Context) (Observation, error) {
	return r.probeRemoved(ctx, r.Victims...)
}
