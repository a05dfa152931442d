package faults

import (
	"context"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// follower is a fault whose rules name nodes.
type follower interface {
	// follow replaces the rules in force if a node has joined, or has got another address.
	follow(ctx context.Context, c cluster.Cluster) error
}

func followAll(ctx context.Context, c cluster.Cluster, faults []Fault) error {
	for _, f := range faults {
		if f, ok := f.(follower); ok {
			if err := f.follow(ctx, c); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *networkFault) follow(ctx context.Context, c cluster.Cluster) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.addrs == nil || f.params.Action == agent.ActionHalfOpen { // that hits only the connections of its time
		return nil
	}
	f.plan = f.grown(*f.plan, c)
	ends, err := f.plan.ends()
	if err != nil || slices.Equal(f.addrs, peerAddrs(ends)) {
		return err
	}
	if err := f.setRules(ctx, ends); err != nil {
		return err
	}
	f.addrs = peerAddrs(ends)
	return nil
}

// grown returns the plan with the nodes that have joined since. One that joins a cluster of victims is
// on their side.
func (f *networkFault) grown(p networkPlan, c cluster.Cluster) *networkPlan {
	ids := idsOf(p.nodes)
	for _, n := range without(c, ids) {
		site, _ := p.top.SiteOf(n.ID())
		spared := func(id cluster.NodeID) bool { return slices.Contains(ids, id) && !slices.Contains(p.victims, id) }
		if len(site.Nodes) > 0 && !slices.ContainsFunc(site.IDs(), spared) && f.minVictims == 1 && !f.ownPort {
			p.victims = append(slices.Clip(p.victims), n.ID())
		}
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

// renewJoined keeps the lease at the ends that are not among the first nodes.
func (f *networkFault) renewJoined(ctx context.Context, c cluster.Cluster, first []cluster.NodeID) error {
	ends, err := f.ends(c)
	if err != nil {
		return err
	}
	return forEach(slices.DeleteFunc(ends, func(e end) bool { return slices.Contains(first, e.id) }),
		func(e end) error { return e.renew(ctx) })
}
