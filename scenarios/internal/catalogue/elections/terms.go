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

// accounts have Raft groups. "" is the system account, with the meta group.
var accounts = []string{"", cluster.DefaultAccount, "CONTROL"}

// terms has the term of each Raft group's leader; 0 for a group without one. Unlike polls of who
// leads, terms also show a leader that was deposed and elected again.
type terms map[string]int

// leaderTerms waits until every group has a leader.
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

// add adds the groups of one node.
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

// since counts the groups that existed before, those whose leader was deposed, their new terms, and the most new
// terms of one group.
func (t terms) since(before terms) (groups, deposed, added, most int) {
	for name, term := range t {
		if was, ok := before[name]; ok {
			groups++
			if term != was {
				deposed++
				added, most = added+term-was, max(most, term-was)
			}
		}
	}
	return groups, deposed, added, most
}
