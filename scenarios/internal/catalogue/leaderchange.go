package catalogue

import (
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	leaderPoll         = 100 * time.Millisecond
	leaderChangePrefix = "leader-change-"
)

// leaderPolls counts which nodes lead a stream while a fault is in force.
type leaderPolls struct {
	polls, leaderless, changes int
	seconds                    float64        // until the first change, or until the last poll
	leader                     cluster.NodeID // at the last poll with a leader
}

// add adds a poll; "" is no leader.
func (p *leaderPolls) add(leader cluster.NodeID, after float64) {
	p.polls++
	if p.changes == 0 {
		p.seconds = after
	}
	switch {
	case leader == "":
		p.leaderless++
	case leader != p.leader:
		p.changes++
		p.leader = leader
	}
}

// watchLeader waits for d and measures when another node than the first leads the orders. A node
// without connections still leads until its peers elect another one.
func watchLeader(p FaultPhase, d time.Duration) engine.Step {
	return engine.Do(fmt.Sprintf("watch the leader for %v", d), func(ctx context.Context, r *engine.Run) error {
		polls := leaderPolls{}
		if p.On.Name() == OrdersLeader().Name() {
			polls.leader = r.Chosen[p.Name][0]
		} else if id, err := observe.Leader(ctx, r.Cluster, traffic.OrdersReplicas); err == nil {
			polls.leader = id
		}
		first, began := polls.leader, time.Now()
		for time.Since(began) < d {
			id, err := observe.Leader(ctx, r.Cluster, traffic.OrdersReplicas)
			if err != nil {
				id = ""
			}
			polls.add(id, time.Since(began).Seconds())
			if !await.Sleep(ctx, leaderPoll) {
				return ctx.Err()
			}
		}
		r.Measure(leaderChangePrefix+p.Name, "", map[string]any{"changes": polls.changes, "seconds": polls.seconds,
			"polls": polls.polls, "polls_with_leader": polls.polls - polls.leaderless}, first)
		return nil
	})
}

// leaderWatched reports the figures of [watchLeader]. It only claims that there was a leader: a
// degraded one may stay.
func leaderWatched(p FaultPhase, d time.Duration) reports.Claim {
	polls := d.Seconds() / 5 // a degraded node may need seconds for each
	return engine.Claim(p.Name+"-leader-change", "The stream had a leader during the fault. "+
		"The number of leader changes and the time until the first change are only reported.",
		check.Measured{Names: []string{leaderChangePrefix + p.Name},
			Needs:  []check.Bound{check.AtLeast("polls", polls), check.AtLeast("seconds", 0), check.AtLeast("changes", 0)},
			Bounds: []check.Bound{check.AtLeast("polls_with_leader", 1)}})
}
