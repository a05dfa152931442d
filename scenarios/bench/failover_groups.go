package bench

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	groupRounds = 3 // at most: each has hundreds of elections, and a slow restart
	// raftzEvery is long because an answer is costly. The result does not depend on it: leaders
	// report since when they lead.
	raftzEvery = 2 * time.Second
)

// manyGroups kills the node that leads the most streams. The programs take turns, because so many
// elections keep the machine busy.
func (o Options) manyGroups(ctx context.Context, groups int) (rows []FailoverRow, err error) {
	rounds := min(o.Rounds, groupRounds)
	for _, b := range []cluster.Build{o.Membershipd, o.NATSServer} {
		seconds := FailoverRow{Name: groupsRow, System: b.String(), Unit: "s"}
		terms := FailoverRow{Name: groupsRow + "-terms", System: b.String(), Unit: "terms per lost leader"}
		o.Note("creating %d streams on %s", groups, b)
		err := o.withCluster(ctx, cluster.Spec{Build: b}, func(s *session) error {
			if err := s.addStreams(ctx, groups-1); err != nil { // it has one
				return err
			}
			for round := range rounds {
				e, err := killBusiest(ctx, s.cluster, groups)
				if err != nil {
					return err
				}
				seconds.add(e.took.Seconds())
				terms.add(float64(e.terms) / float64(e.lost))
				o.Note("round %d of %d, %d groups, %s: %.3f s, %d terms for %d lost leaders", round+1, rounds, groups,
					b, e.took.Seconds(), e.terms, e.lost)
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

// elections are those that follow one kill.
type elections struct {
	lost  int           // groups that the killed node led
	terms int           // that began, in all groups
	took  time.Duration // until the last group had its leader
}

func killBusiest(ctx context.Context, c cluster.Cluster, groups int) (elections, error) {
	if err := testbed.Converge(ctx, c); err != nil {
		return elections{}, err
	}
	await.Sleep(ctx, steadyFor)
	nodes := slices.Clone(c.Nodes())
	before, err := waitForLeaders(ctx, nodes, groups)
	if err != nil {
		return elections{}, err
	}
	led := map[cluster.NodeID]int{}
	for _, g := range before {
		led[g.node]++
	}
	slices.SortFunc(nodes, func(a, b cluster.Node) int { return led[b.ID()] - led[a.ID()] })
	victim, killed := nodes[0], time.Now()
	if err := victim.Signal(ctx, syscall.SIGKILL); err != nil {
		return elections{}, err
	}
	await.Sleep(ctx, raftzEvery)
	after, err := waitForLeaders(ctx, nodes[1:], groups)
	if err != nil {
		return elections{}, err
	}
	e := elections{lost: led[victim.ID()]}
	for name, g := range after {
		e.terms += g.Term - before[name].Term
		e.took = max(e.took, g.LeaderSince.Sub(killed))
	}
	return e, victim.Start(ctx)
}

// raftGroup is a group in a node's /raftz.
type raftGroup struct {
	Term        int       `json:"term"`
	LeaderSince time.Time `json:"leader_since"` // zero unless this node leads, and has applied its log
	node        cluster.NodeID
}

// waitForLeaders waits until the nodes lead all groups, and returns each as its leader sees it.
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
