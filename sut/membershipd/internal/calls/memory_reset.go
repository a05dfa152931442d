package calls

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file resets an in-memory replica that can neither lead nor follow (workaround ResetMemoryReplica).
//
// The Raft log of an in-memory stream or consumer is lost in a restart. If all other peers restart,
// one replica is left with the only data. Normally that replica becomes the leader, but during a
// scale-up the empty peers may not know of it. Either they elect an empty leader, which the replica
// can never follow, or the replica blocks the election. The group recovers only if the replica gives
// up its data, so a stream's messages are first quarantined in a file.
//
// The assignment monitor (assignments.go) calls resetIfStranded for each local asset, that is, stream or consumer.

// logMatchSubject is a prefix that, followed by a peer ID, asks a leader up to which index a follower's
// log can match the leader's log.
const logMatchSubject = "unibus.assignment.bound."

// resetIfStranded empties the local replica of an asset if it is an in-memory follower that is stuck
// as described above.
func (m *assignmentMonitor) resetIfStranded(ctx context.Context, a seam.Asset) {
	node := seam.RaftNode(m.srv, a.Group)
	if node == nil || !m.workarounds.On(workaround.ResetMemoryReplica) {
		return
	}
	status, _ := m.raft.Status(node) // zero if the node is locked, so the next scan tries again
	if !status.InMemory || status.State != server.Follower {
		return
	}
	stranded := m.leaderLacksCommits(ctx, a, status) || m.neverAdded(ctx, a, status)
	if !stranded {
		return
	}
	member := m.js.Member(a)
	// Wait if the replica was replaced meanwhile, or has yet to apply committed entries.
	if member.Node != node || m.js.Log(member).Processed < status.Commit {
		return
	}
	log := m.log.With("account", a.Account, "stream", a.Stream, "consumer", a.ConsumerName)
	switch done, err := m.quarantineAndReset(log, a, member, status); {
	case err != nil:
		log.Warn("cannot reset an in-memory replica yet; will retry", "error", err)
	case done:
		m.workarounds.Count(workaround.ResetMemoryReplica)
		log.Error("the last replica of a stream or consumer in memory is LOST: the other members have restarted",
			"last_index", status.LastIndex, "committed", status.Commit)
	}
}

// quarantineAndReset empties a replica and its Raft log, and reports whether it did. A stream is
// emptied only after its messages have been written to a quarantine file. A consumer's state is only logged. The reset,
// ResetFollower, gives up if the Raft node has changed since status was read, and may have emptied the replica by then.
func (m *assignmentMonitor) quarantineAndReset(log *slog.Logger, a seam.Asset, member seam.Member,
	status seam.RaftStatus) (bool, error) {
	if a.ConsumerName != "" {
		state, _, err := member.ConsumerState()
		if err != nil {
			return false, err
		}
		log.Warn("discarding the state of an in-memory consumer", "delivered", state.Delivered.Stream,
			"ack_floor", state.AckFloor.Stream, "unacknowledged", len(state.Pending))
		return m.raft.ResetFollower(member, status)
	}
	currentState := func() (s server.StreamState) { member.Store().FastState(&s); return s }
	before := currentState()
	if before.Msgs == 0 {
		return m.raft.ResetFollower(member, status)
	}
	file, err := m.quarantine.Write(a, diverged.StoredMessages(member, seqset.Range(before.FirstSeq, before.LastSeq)))
	if err != nil {
		return false, fmt.Errorf("quarantine the replica's messages: %w", err)
	}
	defer m.quarantine.Refresh()
	done, err := m.raft.ResetFollower(member, status)
	if !done && currentState().LastSeq == before.LastSeq { // nothing was erased, and a retry writes a new file
		return false, errors.Join(err, file.Remove())
	}
	log.Warn("quarantined the messages of an in-memory replica", "messages", before.Msgs, "kept", file.Path)
	return done, err
}

// leaderLacksCommits reports whether this follower has committed entries that its leader does not
// have. The server never truncates committed entries, so the follower would never catch up.
func (m *assignmentMonitor) leaderLacksCommits(ctx context.Context, a seam.Asset, status seam.RaftStatus) bool {
	// A follower that has an entry from the current term has already matched the leader's log.
	if status.Leader == "" || status.Commit == 0 || status.LastTerm >= status.Term {
		return false
	}
	lastMatch, err := ask[*seam.Position](ctx, m.sys, logMatchSubject+status.Leader,
		seam.MatchLimitRequest{Group: a.Group, Term: status.Term, Last: status.Last()})
	return err == nil && lastMatch != nil && lastMatch.Index < status.Commit
}

// neverAdded reports whether this node has the group's only log, but was never added to the group.
// Such a node has applied nothing and cannot campaign, yet it refuses to vote for the peer that had
// begun to add it.
func (m *assignmentMonitor) neverAdded(ctx context.Context, a seam.Asset, status seam.RaftStatus) bool {
	hasOnlyUncommitted := status.LastIndex > 0 && status.Commit == 0
	if !hasOnlyUncommitted || slices.Contains(status.Members, m.self) || len(a.Peers) == 1 {
		return false
	}
	others := slices.DeleteFunc(slices.Clone(a.Peers), func(id string) bool { return id == m.self })
	// Ask whether all other peers have empty logs and do not lead, which is what it takes to yield to an empty log.
	var emptyLog seam.RaftStatus
	return m.allYield(ctx, a.Group, others, emptyLog)
}
