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

// boundSubject asks a leader how far a follower's log may match its own. The id of a node follows.
const boundSubject = "unibus.assignment.bound."

// startAfresh empties a replica in memory that has outlived the logs of all other members, and cannot lead.
func (m *mender) startAfresh(ctx context.Context, a seam.Asset) {
	node := seam.RaftNode(m.srv, a.Group)
	if node == nil || !m.set.On(workaround.MemoryAfresh) {
		return
	}
	own, _ := m.raft.Status(node)
	if !own.InMemory || own.State != server.Follower || !m.overruled(ctx, a, own) && !m.neverAdded(ctx, a, own) {
		return
	}
	member := m.js.Member(a)
	if member.Node != node || m.js.Log(member).Processed < own.Commit {
		return
	}
	log := m.log.With("account", a.Account, "stream", a.Stream, "consumer", a.ConsumerName)
	switch done, err := m.keepAndEmpty(log, a, member, own); {
	case err != nil:
		log.Warn("cannot empty a replica in memory yet", "error", err)
	case done:
		m.set.Count(workaround.MemoryAfresh)
		log.Error("the last copy of a stream or consumer in memory is LOST: the other members have restarted",
			"last_index", own.LastIndex, "committed", own.Commit)
	}
}

// keepAndEmpty erases nothing unless the messages of a stream are on the disk. Of a consumer it logs the state.
func (m *mender) keepAndEmpty(log *slog.Logger, a seam.Asset, member seam.Member, own seam.RaftStatus) (bool, error) {
	if a.ConsumerName != "" {
		state, _, err := member.ConsumerState()
		if err != nil {
			return false, err
		}
		log.Warn("the state of a consumer in memory that starts afresh", "delivered", state.Delivered.Stream,
			"ack_floor", state.AckFloor.Stream, "unacknowledged", len(state.Pending))
		return m.raft.StartAfresh(member, own)
	}
	held := func() (s server.StreamState) { member.Store().FastState(&s); return s }
	before := held()
	if before.Msgs == 0 {
		return m.raft.StartAfresh(member, own)
	}
	file, err := m.aside.Write(a, diverged.Stored(member, seqset.Range(before.FirstSeq, before.LastSeq)))
	if err != nil {
		return false, fmt.Errorf("keep its messages aside: %w", err)
	}
	defer m.aside.Refresh()
	done, err := m.raft.StartAfresh(member, own)
	if !done && held().LastSeq == before.LastSeq { // the next attempt writes another file
		return false, errors.Join(err, file.Remove())
	}
	log.Warn("the messages of a replica in memory are kept aside", "messages", before.Msgs, "kept", file.Path)
	return done, err
}

// overruled reports whether a follower has committed entries that its leader lacks. The server never removes those,
// so the follower would not catch up. Empty members elect such a leader if they do not know of the follower.
func (m *mender) overruled(ctx context.Context, a seam.Asset, own seam.RaftStatus) bool {
	if own.Leader == "" || own.Commit == 0 || own.LastTerm >= own.Term {
		return false
	}
	bound, err := ask[*seam.Position](ctx, m.sys, boundSubject+own.Leader,
		seam.Follower{Group: a.Group, Term: own.Term, Last: own.Last()})
	return err == nil && bound != nil && bound.Index < own.Commit
}

// neverAdded reports whether a node that is no member yet has the only log. It has applied none of it and cannot
// campaign, but refuses its vote to a member that had begun to add it.
func (m *mender) neverAdded(ctx context.Context, a seam.Asset, own seam.RaftStatus) bool {
	if own.LastIndex == 0 || own.Commit > 0 || slices.Contains(own.Members, m.self) || len(a.Peers) == 1 {
		return false
	}
	others := slices.DeleteFunc(slices.Clone(a.Peers), func(id string) bool { return id == m.self })
	return m.allYield(ctx, a.Group, others, seam.RaftStatus{})
}
