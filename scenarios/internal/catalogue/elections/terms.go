package elections

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const leadersTimeout = 40 * time.Second

// accounts lists the accounts that have Raft groups. "" stands for the system account, which has the meta group.
var accounts = []string{"", cluster.DefaultAccount, "CONTROL"}

// terms maps each Raft group to its leader's term, or to 0 if it has no leader. Unlike polling for the leader's
// name, comparing terms also detects a leader that was deposed and re-elected.
type terms map[string]int

// leaderTerms waits until every Raft group has a leader, and returns the leaders' terms.
func leaderTerms(ctx context.Context, r *engine.Run) (t terms, err error) {
	err = r.Until(ctx, leadersTimeout, "leader of every Raft group", func(ctx context.Context) bool {
		t = terms{}
		for _, n := range r.Cluster.Nodes() {
			s, err := n.State(ctx)
			if err == nil && s.Running {
				err = t.add(ctx, n.Endpoints().Monitor)
			}
			if err != nil {
				return false
			}
		}
		return !slices.Contains(slices.Collect(maps.Values(t)), 0)
	})
	return t, err
}

// add merges the Raft groups that one node reports at its monitoring URL into t.
func (t terms) add(ctx context.Context, monitor string) error {
	for _, account := range accounts {
		var raftz map[string]map[string]struct {
			State string `json:"state"`
			Term  int    `json:"term"`
		}
		if err := observe.GetJSON(ctx, monitor+"/raftz?acc="+account, &raftz); err != nil {
			return err
		}
		for _, groups := range raftz {
			for name, g := range groups {
				if g.State != "LEADER" {
					g.Term = 0
				}
				t[name] = max(t[name], g.Term)
			}
		}
	}
	return nil
}

// since compares t with an earlier reading. It returns the number of groups in both readings, the number of those
// whose term changed, the total increase of their terms, and the largest increase in one group.
func (t terms) since(before terms) (groups, deposed, added, maxAdded int) {
	for name, term := range t {
		if termBefore, ok := before[name]; ok {
			groups++
			if term != termBefore {
				deposed++
				added += term - termBefore
				maxAdded = max(maxAdded, term-termBefore)
			}
		}
	}
	return groups, deposed, added, maxAdded
}
