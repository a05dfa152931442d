package bench

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file measures the "groups" row of the failover benchmark. Each replicated stream is a Raft group, so killing
// one node starts an election in every group that it led. The row reports the time until all groups have leaders
// again, and the number of Raft terms per lost leader, which is 1 if every election succeeds at once. A session is a
// test cluster with a connection to each node.

const (
	// groupRounds caps the number of rounds, because each round has hundreds of elections and a slow restart.
	groupRounds = 3
	// raftzEvery is the polling interval for /raftz. It is long because a response is expensive. It does not limit the
	// precision of the result, because each leader reports when it took over.
	raftzEvery = 2 * time.Second
)

// manyGroups measures the "groups" row: the recovery of many streams after the node that leads the most of them is
// killed. The two servers are measured one after the other, because so many elections keep the machine busy.
func (o Options) manyGroups(ctx context.Context, groups int) (rows []FailoverRow, err error) {
	rounds := min(o.Rounds, groupRounds)
	for _, b := range []cluster.Build{o.Membershipd, o.NATSServer} {
		seconds := FailoverRow{Name: groupsRow, System: b.String(), Unit: "s"}
		terms := FailoverRow{Name: groupsRow + "-terms", System: b.String(), Unit: "terms per lost leader"}
		o.Note("creating %d streams on %s", groups, b)
		err := o.withCluster(ctx, cluster.Spec{Build: b}, func(s *session) error {
			if err := s.addStreams(ctx, groups-1); err != nil { // the session already has one stream
				return err
			}
			for round := range rounds {
				e, err := killBusiest(ctx, s.cluster, groups)
				if err != nil {
					return err
				}
				seconds.add(e.took.Seconds())
				terms.add(float64(e.terms) / float64(e.lostLeaders))
				o.Note("round %d of %d, %d groups, %s: %.3f s, %d terms for %d lost leaders", round+1, rounds, groups,
					b, e.took.Seconds(), e.terms, e.lostLeaders)
			}
			return nil
		})
		rows = append(rows, seconds, terms)
		if err != nil {
			return rows, fmt.Errorf("row %s of %s: %w", groupsRow, b, err)
		}
	}
	return rows, nil
}

// elections summarizes the leader elections that followed one kill.
type elections struct {
	lostLeaders int           // number of groups that the killed node led
	terms       int           // number of new Raft terms, summed over all groups
	took        time.Duration // from the kill until every group had a leader
}

// killBusiest kills the node that leads the most groups, measures the elections, and restarts the node.
func killBusiest(ctx context.Context, c cluster.Cluster, groups int) (elections, error) {
	if err := testbed.Converge(ctx, c); err != nil {
		return elections{}, err
	}
	await.Sleep(ctx, settleBeforeFault)
	nodes := slices.Clone(c.Nodes())
	before, err := waitForLeaders(ctx, nodes, groups)
	if err != nil {
		return elections{}, err
	}
	led := map[cluster.NodeID]int{}
	for _, g := range before {
		led[g.node]++
	}
	slices.SortFunc(nodes, func(a, b cluster.Node) int { return led[b.ID()] - led[a.ID()] }) // most groups first
	victim := nodes[0]
	killedAt := time.Now()
	if err := victim.Signal(ctx, syscall.SIGKILL); err != nil {
		return elections{}, err
	}
	await.Sleep(ctx, raftzEvery)
	after, err := waitForLeaders(ctx, nodes[1:], groups)
	if err != nil {
		return elections{}, err
	}
	e := elections{lostLeaders: led[victim.ID()]}
	for name, g := range after {
		e.terms += g.Term - before[name].Term
		e.took = max(e.took, g.LeaderSince.Sub(killedAt))
	}
	return e, victim.Start(ctx)
}

// raftGroup is a Raft group as reported by a node's /raftz endpoint.
type raftGroup struct {
	Term        int       `json:"term"`
	LeaderSince time.Time `json:"leader_since"` // zero unless the node is the leader and has applied its log
	node        cluster.NodeID
}

// waitForLeaders waits until every group has a leader among nodes, and returns each leader's view of its group, by
// group name. If two nodes claim to lead a group, the higher term wins.
func waitForLeaders(ctx context.Context, nodes []cluster.Node, groups int) (map[string]raftGroup, error) {
	leaders := map[string]raftGroup{}
	err := pace.Until(ctx, startTimeout, raftzEvery, func(ctx context.Context) error {
		clear(leaders)
		for _, n := range nodes {
			var accounts map[string]map[string]raftGroup
			err := observe.GetJSON(ctx, n.Endpoints().Monitor+"/raftz?acc="+cluster.DefaultAccount, &accounts)
			if err != nil {
				return err
			}
			for name, g := range accounts[cluster.DefaultAccount] {
				if !g.LeaderSince.IsZero() && g.Term >= leaders[name].Term {
					g.node = n.ID()
					leaders[name] = g
				}
			}
		}
		if len(leaders) != groups {
			return fmt.Errorf("%d of %d groups have a leader after %v", len(leaders), groups, startTimeout)
		}
		return nil
	})
	return leaders, err
}
