package failover

import (
	"context"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// subjectBound is followed by the node id of a leader.
const subjectBound = "unibus.internal.bound."

// mayConflict reports whether a follower has several uncommitted entries, and none of its leader's term.
func mayConflict(s seam.RaftStatus) bool {
	return s.State == server.Follower && s.LastTerm < s.Term && s.LastIndex > s.Commit+1
}

// dropConflicts lets followers drop the entries that their leaders do not have, a term at a time.
//
// A leader that was cut off has a tail that no quorum has stored. nats-server drops one entry of it in each
// catch-up, and begins one every two seconds.
func (e *elector) dropConflicts(ctx context.Context) {
	for tick.Wait(ctx, tickInterval) {
		select {
		case <-ctx.Done():
			return
		case <-e.conflicts:
		}
		for _, node := range e.raft.Groups() {
			if s, ok := e.raft.Status(node); ok && mayConflict(s) {
				e.dropConflict(ctx, node, s)
			}
		}
	}
}

func (e *elector) dropConflict(ctx context.Context, node server.RaftNode, s seam.RaftStatus) {
	leader, heard := e.detector.latest()[s.Leader]
	if !heard {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leader.timeout)
	defer cancel()
	bound, err := sysreq.JSON[*seam.Position](ctx, e.System, subjectBound+s.Leader,
		seam.Follower{Group: node.Group(), Term: s.Term, Last: s.Last()})
	if err != nil || bound == nil {
		return
	}
	if removed := e.raft.Truncate(node, s, *bound); removed > 0 {
		e.workarounds.Count(workaround.SlowCatchUp)
		e.Log.Info("failover: uncommitted entries of an earlier leader are dropped", "group", node.Group(),
			"entries", removed)
	}
}
