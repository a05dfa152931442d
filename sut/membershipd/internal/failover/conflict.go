package failover

import (
	"context"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file truncates a deposed leader's uncommitted entries quickly.
//
// A leader that was cut off has entries at the end of its log that no quorum has stored. nats-server drops one
// of them per catch-up, and begins a catch-up every two seconds. Until all are gone, the member does not count
// towards a quorum. Instead, the follower asks its leader for the latest position at which their logs can still
// match, and truncates its log to there.
//
// That position is the match limit. For example, a deposed leader's log ends at index 500, and the new leader's
// match limit is 420. The follower drops entries 421 to 500 at once.

// subjectLogMatch, followed by a leader's node ID, is the subject on which that leader answers with
// [seam.Raft.MatchLimit].
const subjectLogMatch = "unibus.internal.bound."

// mayConflict reports whether a follower has several uncommitted entries, and no entry from the current term.
// A single conflicting entry is left to nats-server, which drops it in one catch-up.
func mayConflict(s seam.RaftStatus) bool {
	return s.State == server.Follower && s.LastTerm < s.Term && s.LastIndex > s.Commit+1
}

// truncateConflicts checks all groups for conflicting entries whenever e.conflictSignal is signalled, at most once
// per tick.
func (e *elector) truncateConflicts(ctx context.Context) {
	for tick.Wait(ctx, tickInterval) {
		select {
		case <-ctx.Done():
			return
		case <-e.conflictSignal:
		}
		for _, node := range e.raft.Groups() {
			if s, ok := e.raft.Status(node); ok && mayConflict(s) {
				e.truncateConflict(ctx, node, s)
			}
		}
	}
}

// truncateConflict asks a follower's leader where their logs can still match, and drops the follower's later
// entries.
func (e *elector) truncateConflict(ctx context.Context, node server.RaftNode, s seam.RaftStatus) {
	// The failure detector knows which nodes are reachable, and how long a reply from each may take.
	leader, heard := e.detector.cachedView()[s.Leader]
	if !heard {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leader.timeout)
	defer cancel()
	limit, err := sysreq.JSON[*seam.Position](ctx, e.SysConn, subjectLogMatch+s.Leader,
		seam.MatchLimitRequest{Group: node.Group(), Term: s.Term, Last: s.Last()})
	// Without a match limit, nats-server's own catch-up still removes the entries, only more slowly.
	if err != nil || limit == nil {
		return
	}
	if removed := e.raft.Truncate(node, s, *limit); removed > 0 {
		e.workarounds.Count(workaround.SlowCatchUp)
		e.Log.Info("failover: uncommitted entries of an earlier leader are dropped", "group", node.Group(),
			"entries", removed)
	}
}
