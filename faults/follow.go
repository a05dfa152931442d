package faults

import (
	"context"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// This file keeps network faults correct while the cluster changes. Their rules match peers by
// address, so a node that joins or gets a new address during a partition would otherwise reach both
// sides. The rules are refreshed whenever the lease is renewed, and before an operator action
// starts a node.
//
// The rules are leased: a node removes them unless the harness keeps renewing them. A fault's victims are the nodes
// that it targets.

// ruleRefresher is a fault whose rules depend on the cluster's nodes and their addresses.
type ruleRefresher interface {
	// refreshRules replaces the active rules if a node has joined or changed its address.
	refreshRules(ctx context.Context, c cluster.Cluster) error
}

func refreshAllRules(ctx context.Context, c cluster.Cluster, faults []Fault) error {
	for _, f := range faults {
		if f, ok := f.(ruleRefresher); ok {
			if err := f.refreshRules(ctx, c); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *networkFault) refreshRules(ctx context.Context, c cluster.Cluster) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	installed := f.addrs != nil                                // f.addrs has the peer addresses in the installed rules
	if !installed || f.params.Action == agent.ActionHalfOpen { // half-open hits only existing connections
		return nil
	}
	f.plan = f.withJoinedNodes(*f.plan, c)
	ends, err := f.plan.ends() // the nodes that need rules, each with its links
	if err != nil || slices.Equal(f.addrs, peerAddrs(ends)) {
		return err
	}
	if err := f.setRules(ctx, ends); err != nil {
		return err
	}
	f.addrs = peerAddrs(ends)
	return nil
}

// withJoinedNodes returns a copy of p that includes the nodes that have joined since p was made. A
// new node becomes a victim if all the planned nodes of its cluster are victims, so that a cluster
// that was cut off stays together. That does not apply to faults that need several victims or that
// block a victim's port.
func (f *networkFault) withJoinedNodes(p networkPlan, c cluster.Cluster) *networkPlan {
	planned := idsOf(p.nodes)
	for _, n := range without(c, planned) {
		site, _ := p.top.SiteOf(n.ID())
		isNonVictim := func(id cluster.NodeID) bool {
			return slices.Contains(planned, id) && !slices.Contains(p.victims, id)
		}
		wholeClusterHit := len(site.Nodes) > 0 && !slices.ContainsFunc(site.IDs(), isNonVictim)
		needsOneVictim := f.minVictims == 1
		blocksVictimPort := f.ownPort
		if wholeClusterHit && needsOneVictim && !blocksVictimPort {
			p.victims = append(slices.Clip(p.victims), n.ID())
		}
		// Clip makes append copy the slice, which the old plan still shares.
		p.nodes = append(slices.Clip(p.nodes), n)
		p.rules = f.rulesIn(p.top, idsOf(p.nodes), p.victims)
	}
	return &p
}

func idsOf(nodes []cluster.Node) (ids []cluster.NodeID) {
	for _, n := range nodes {
		ids = append(ids, n.ID())
	}
	return ids
}

// renewJoined renews the fault's lease on the nodes that joined after the injection. original lists
// the nodes that were present at the injection.
func (f *networkFault) renewJoined(ctx context.Context, c cluster.Cluster, original []cluster.NodeID) error {
	ends, err := f.ends(c)
	if err != nil {
		return err
	}
	return forEach(slices.DeleteFunc(ends, func(e end) bool { return slices.Contains(original, e.id) }),
		func(e end) error { return e.renew(ctx) })
}
