package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// MetaGroup is the Raft group of all nodes. The group of a stream is "ACCOUNT/STREAM".
const MetaGroup = "meta"

const (
	leaderBound = 20 * time.Second // an election takes up to nine seconds
	leaderPoll  = 100 * time.Millisecond
)

type selector struct {
	name   string
	target Target
	pick   func(ctx context.Context, c cluster.Cluster, rng *rand.Rand) ([]cluster.NodeID, error)
}

// Name describes the choice.
func (s selector) Name() string { return s.name }

// Pick returns at least one node, in the cluster's order, or an error.
func (s selector) Pick(ctx context.Context, c cluster.Cluster, rng *rand.Rand) ([]cluster.NodeID, error) {
	ids, err := s.pick(ctx, c, rng)
	if err != nil {
		return nil, fmt.Errorf("pick %s: %w", s.name, err)
	}
	all := cluster.IDs(c)
	for _, id := range ids {
		if !slices.Contains(all, id) {
			return nil, fmt.Errorf("pick %s: %q: %w", s.name, id, ErrUnknownNode)
		}
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("pick %s: %w", s.name, ErrNoMatch)
	}
	slices.SortFunc(ids, func(a, b cluster.NodeID) int { return slices.Index(all, a) - slices.Index(all, b) })
	return ids, nil
}

// Nodes picks these nodes.
func Nodes(ids ...cluster.NodeID) Selector {
	return selector{"nodes " + joinIDs(ids), Target{Nodes: ids},
		func(context.Context, cluster.Cluster, *rand.Rand) ([]cluster.NodeID, error) {
			return slices.Clone(ids), nil
		}}
}

// All picks every node.
func All() Selector { return Target{Role: RoleAll}.named("all nodes") }

// Random picks n nodes that are no leaves.
func Random(n int) Selector {
	if n == 1 {
		return Target{Role: RoleRandom}.named("a random node")
	}
	return selector{name: fmt.Sprintf("%d random nodes", n),
		pick: func(_ context.Context, c cluster.Cluster, rng *rand.Rand) ([]cluster.NodeID, error) {
			return some(within(c, c.Spec().Layout().Hubs()), n, rng)
		}}
}

// Majority picks as few nodes as it takes to lose the quorum of the meta group.
func Majority() Selector { return Target{Role: RoleMajority}.named("a majority") }

// Minority picks as many nodes as can fail without the loss of that quorum.
func Minority() Selector { return Target{Role: RoleMinority}.named("a minority") }

// Leader picks the leader of a group. It waits for the end of an election.
func Leader(group string) Selector { return ofGroup(RoleLeader, group) }

// Follower picks a running follower of a group.
func Follower(group string) Selector { return ofGroup(RoleFollower, group) }

// LeaderAndFollower picks the leader of a group and one follower.
func LeaderAndFollower(group string) Selector { return ofGroup(RoleLeaderAndFollower, group) }

// MetaLeader picks the leader of the meta group.
func MetaLeader() Selector { return Leader(MetaGroup) }

// MetaFollower picks a follower of the meta group.
func MetaFollower() Selector { return Follower(MetaGroup) }

// ReplicaOf picks a node with a replica of a stream ("ACCOUNT/STREAM").
func ReplicaOf(stream string) Selector { return ofGroup(RoleReplica, stream) }

func ofGroup(role Role, group string) Selector {
	return selector{string(role) + " of " + group, groupTarget(role, group),
		func(ctx context.Context, c cluster.Cluster, rng *rand.Rand) ([]cluster.NodeID, error) {
			return pickInGroup(ctx, c, role, group, cluster.IDs(c), rng)
		}}
}

// TargetOf returns the target that a selector stands for, or the zero Target if it has none.
func TargetOf(s Selector) Target {
	known, _ := s.(selector)
	return known.target
}

// Selector picks the nodes of the target. Without a role that is a random node, all nodes of a
// cluster, or the leader of a stream or consumer. For "each" it picks all nodes.
func (t Target) Selector() Selector {
	if len(t.Nodes) > 0 {
		return Nodes(t.Nodes...)
	}
	return t.named(cmp.Or(t.String(), string(RoleRandom)))
}

func (t Target) named(name string) Selector { return selector{name, t, t.pick} }

// role is the target's role, or the one that it has without words for it.
func (t Target) role() Role {
	switch {
	case t.Role != "":
		return t.Role
	case t.Stream != "":
		return RoleLeader
	case t.Cluster != "":
		return RoleAll
	}
	return RoleRandom
}

// count is how many of so many nodes the role picks.
func (r Role) count(size int) int {
	switch r {
	case RoleMajority:
		return size/2 + 1
	case RoleMinority:
		return (size - 1) / 2
	case RoleAll, RoleEach:
		return size
	case roleFollowers:
		return max(1, size-1)
	case RoleLeaderAndFollower:
		return min(2, size)
	default:
		return 1
	}
}

func (t Target) pick(ctx context.Context, c cluster.Cluster, rng *rand.Rand) ([]cluster.NodeID, error) {
	top, role := c.Spec().Layout(), t.role()
	ids := within(c, t.candidateSites(top))
	if t.Stream == "" && !role.isRaftRole() {
		return role.choose(ids, rng)
	}
	members := within(c, t.metaGroupSites(top))
	if len(members) == 1 && role != RoleMinority { // a single server has no Raft, and every role
		return members, nil
	}
	t.Account, t.Domain = cmp.Or(t.Account, c.Spec().Account()), cmp.Or(t.Domain, leafDomain(top, t.Cluster))
	if t.Stream != "" {
		ids = members
	}
	return pickInGroup(ctx, c, role, t.Group(), ids, rng)
}

// pickInGroup picks members of a Raft group. All but the leader are among the candidates.
func pickInGroup(ctx context.Context, c cluster.Cluster, role Role, group string, candidates []cluster.NodeID,
	rng *rand.Rand) (picked []cluster.NodeID, err error) {
	var leader cluster.NodeID
	if role.isRaftRole() && role != RoleReplica {
		if leader, err = waitLeader(ctx, c, group); err != nil || role == RoleLeader {
			return []cluster.NodeID{leader}, err
		}
	}
	ids, err := observe.Peers(ctx, c, group)
	if err != nil {
		return nil, err
	}
	ids = slices.DeleteFunc(ids, func(id cluster.NodeID) bool { return id == leader || !slices.Contains(candidates, id) })
	switch {
	case role == RoleReplica:
		return one(ids, rng)
	case !role.isRaftRole():
		return role.choose(ids, rng)
	}
	if ids, err = running(ctx, c, ids); err != nil || role == roleFollowers {
		return ids, err
	}
	if picked, err = one(ids, rng); role == RoleLeaderAndFollower {
		picked = append(picked, leader)
	}
	return picked, err
}

// choose picks nodes without regard to their state.
func (r Role) choose(ids []cluster.NodeID, rng *rand.Rand) ([]cluster.NodeID, error) {
	if r == RoleAll || r == RoleEach {
		return ids, nil
	}
	return some(ids, r.count(len(ids)), rng)
}

// within lists the cluster's present nodes that belong to these sites. A node that the topology
// does not know belongs to every site.
func within(c cluster.Cluster, sites []cluster.Site) []cluster.NodeID {
	top := c.Spec().Layout()
	return slices.DeleteFunc(cluster.IDs(c), func(id cluster.NodeID) bool {
		own, known := top.SiteOf(id)
		return known && !slices.ContainsFunc(sites, func(s cluster.Site) bool { return s.Name == own.Name })
	})
}

func some(ids []cluster.NodeID, n int, rng *rand.Rand) ([]cluster.NodeID, error) {
	if n < 1 || n > len(ids) {
		return nil, fmt.Errorf("%w: %d of %d nodes", ErrNoMatch, n, len(ids))
	}
	rng.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids[:n], nil
}

func one(ids []cluster.NodeID, rng *rand.Rand) ([]cluster.NodeID, error) {
	if len(ids) == 0 {
		return nil, ErrNoMatch
	}
	return []cluster.NodeID{ids[rng.IntN(len(ids))]}, nil
}

// running returns the nodes whose daemon runs and is not paused.
func running(ctx context.Context, c cluster.Cluster, ids []cluster.NodeID) ([]cluster.NodeID, error) {
	var out []cluster.NodeID
	for _, id := range ids {
		n := cluster.Find(c, id)
		if n == nil {
			return nil, fmt.Errorf("%q: %w", id, ErrUnknownNode)
		}
		s, err := n.State(ctx)
		if err != nil {
			return nil, nodeError(id, "read state of", err)
		}
		if s.Running && !s.Paused {
			out = append(out, id)
		}
	}
	return out, nil
}

func waitLeader(ctx context.Context, c cluster.Cluster, group string) (cluster.NodeID, error) {
	bound, cancel := context.WithTimeout(ctx, leaderBound)
	defer cancel()
	for {
		id, err := observe.Leader(bound, c, group)
		if err == nil || !errors.Is(err, observe.ErrNoLeader) && !errors.Is(err, observe.ErrNoGroup) {
			return id, err
		}
		if !await.Sleep(bound, leaderPoll) {
			return "", errors.Join(err, ctx.Err())
		}
	}
}
