package seam

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
)

// This file has the steps for resyncing a replica from its leader while its Raft node keeps running.
//
// The leader calls TakeSnapshot, and the paused follower passes the result to InstallSnapshot, which changes only its
// Raft state. The replica's contents are replaced separately: with SetConsumerState for a consumer, and with
// RemoveAllMessages, Append and SkipTo for a stream. ResetFollower instead empties both the replica and its log.
//
// A Member is a local stream or consumer replica with its Raft node. A paused node keeps receiving entries, but does
// not apply them: its commit index stands still, and raftPausedCommit tracks the leader's instead. An expression such
// as *raftCommit.of(n) is a private field of the server's Raft node n (layout.go), and functions such as truncateWAL
// are the server's own (links.go).

// A RaftSnapshot is the snapshot of a Raft group. It must keep the memory layout of the server's type snapshot.
type RaftSnapshot struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
	Peers []byte `json:"peers"`
	State []byte `json:"state"`
}

// TakeSnapshot makes m's Raft node take a snapshot, and returns it with the replica's current state.
func (r *Raft) TakeSnapshot(m Member) (s RaftSnapshot, err error) {
	m.lock().Lock()
	defer m.lock().Unlock()
	_, _, applied := m.Node.Progress()
	var state []byte
	if m.consumer == nil { // a stream replica
		state = stateSnapshotLocked(m.stream)
		err = (*streamStore.of(m.stream)).FlushAllPending()
	} else if store := *consumerStore.of(m.consumer); store != nil {
		state, err = store.EncodedState()
	}
	if state == nil || err != nil {
		return s, errors.Join(errors.New("cannot read the replica's state"), err)
	}
	// InstallSnapshot also fails if there already is a snapshot at this index, so check the stored snapshot instead of
	// the error.
	const force = false
	installErr := m.Node.InstallSnapshot(state, force)
	n := raftOf(m.Node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	last, err := readRaftSnapshot(n)
	if err != nil || last.Index < applied {
		return s, fmt.Errorf("take a snapshot: %w", errors.Join(installErr, err))
	}
	s = RaftSnapshot(*last)
	s.State = state
	return s, nil
}

// InstallSnapshot installs the leader's snapshot in a paused follower's Raft node. The follower keeps its term, its
// vote and all later log entries. InstallSnapshot returns false and does nothing unless the follower is idle, has the
// snapshot's last entry and knows it to be committed, and has applied no later entry.
func (r *Raft) InstallSnapshot(m Member, s RaftSnapshot) (bool, error) {
	// The snapshot could cover the entry of the membership change, which the follower would then never apply.
	if m.Node.MembershipChangeInProgress() {
		return false, nil
	}
	n := raftOf(m.Node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	commit := *raftCommit.of(n)
	// An idle follower is paused, is not catching up, and has processed every entry up to its commit index.
	idle := m.Node.State() == server.Follower && *raftPaused.of(n) && *raftCatchup.of(n) == nil &&
		*raftProcessed.of(n) == commit
	isPast := s.Index < commit || s.Index < *raftSnapshotIndex.of(n) // the follower is already beyond the snapshot
	knownCommitted := s.Index <= *raftPausedCommit.of(n)
	inLog := s.Index <= *raftLastIndex.of(n)
	if !idle || isPast || !knownCommitted || !inLog {
		return false, nil
	}
	return true, writeRaftSnapshot(n, (*snapshot)(&s))
}

// SetConsumerState replaces a consumer's stored state with the state in the snapshot. Call it after
// [Raft.InstallSnapshot]. It also resets what the server has derived from the old state, such as num_pending.
func (m Member) SetConsumerState(s RaftSnapshot) error {
	defer m.ResetDerivedState()
	state, err := decodeConsumerState(s.State)
	m.lock().Lock()
	defer m.lock().Unlock()
	switch store := *consumerStore.of(m.consumer); {
	case store == nil || err != nil:
		return err
	case state.Delivered == server.SequencePair{}:
		// Nothing was delivered. After a ForceUpdate to this empty state, the store would reload its old file.
		return store.Reset(0)
	default:
		return store.ForceUpdate(state)
	}
}

// RemoveAllMessages removes all messages from a paused stream replica, and resets its last sequence to 0. failed
// becomes the replica's count of proposed publishes that got no sequence, which the server calls clfs.
func (m Member) RemoveAllMessages(failed uint64) error {
	return m.dropMessages(&server.StreamReplicatedState{Failed: failed})
}

// Command encodes the message as a Raft log command, for [Member.Append].
func (m *Message) Command() []byte {
	return encodeStreamMsg(m.Subject, "" /* reply */, m.Header, m.Body, m.Seq, m.Time, false /* sourced */)
}

// Append stores a message, encoded by [Message.Command], the way a stream catch-up does. It marks the sequences between
// the stream's last sequence and seq as deleted.
func (m Member) Append(seq uint64, command []byte) error {
	if err := m.SkipTo(seq - 1); err != nil {
		return err
	}
	_, err := processCatchupMsg(m.stream, command)
	return err
}

// SkipTo advances the stream's last sequence to last, and marks the skipped sequences as deleted. It does nothing if
// the stream has already reached last.
func (m Member) SkipTo(last uint64) (err error) {
	if reached := streamState(m.stream).LastSeq; reached < last {
		_, err = processCatchupMsg(m.stream, encodeDeleteRange(&server.DeleteRange{First: reached + 1, Num: last - reached}))
	}
	return err
}

// ResetFollower empties a follower's replica and its Raft log. The follower keeps its term, its vote and its list of
// peers. ResetFollower returns false if the follower is not idle, or if its term or log has changed since the earlier
// status was taken. The replica may already have been emptied in that case.
func (r *Raft) ResetFollower(m Member, earlier RaftStatus) (bool, error) {
	n := raftOf(m.Node)
	raftLock.of(n).Lock()
	idle := isIdleFollower(m.Node, earlier)
	raftLock.of(n).Unlock()
	if !idle {
		return false, nil
	}
	// Emptying the replica touches no Raft state, and runs without the Raft node's lock because the replica's lock must
	// be taken first. The node can change meanwhile, so check it again, and truncate the log under the same lock.
	if earlier.Commit > 0 { // otherwise nothing was ever applied to the replica
		if err := m.empty(); err != nil {
			return false, err
		}
	}
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	if !isIdleFollower(m.Node, earlier) {
		return false, nil
	}
	cancelCatchup(n)
	truncateWAL(n, 0, 0) // to term 0 and index 0, which leaves no entry
	return true, nil
}

// isIdleFollower reports whether node is a follower that has applied all committed entries, and whose term and log
// are as in the earlier status. The caller must hold the node's lock.
func isIdleFollower(node server.RaftNode, earlier RaftStatus) bool {
	n := raftOf(node)
	unchanged := node.State() == server.Follower && *raftTerm.of(n) == earlier.Term && lastPosition(n) == earlier.Last()
	allApplied := !*raftPaused.of(n) && *raftProcessed.of(n) >= *raftCommit.of(n)
	return unchanged && allApplied
}

func (m Member) empty() error {
	if m.consumer == nil {
		return m.dropMessages(nil) // nil resets it to its configured first sequence
	}
	defer m.ResetDerivedState()
	m.lock().Lock()
	defer m.lock().Unlock()
	if store := *consumerStore.of(m.consumer); store != nil {
		return store.Reset(0)
	}
	return nil
}
