package seam

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
)

// RaftSnapshot has the server's layout.
type RaftSnapshot struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
	Peers []byte `json:"peers"`
	State []byte `json:"state"`
}

// TakeSnapshot returns a snapshot of a member's present state.
func (r *Raft) TakeSnapshot(m Member) (s RaftSnapshot, err error) {
	m.lock().Lock()
	defer m.lock().Unlock()
	_, _, applied := m.Node.Progress()
	var state []byte
	if m.consumer == nil {
		state, err = memberStreamState(m.stream), (*streamStore.of(m.stream)).FlushAllPending()
	} else if store := *consumerStore.of(m.consumer); store != nil {
		state, err = store.EncodedState()
	}
	if state == nil || err != nil {
		return s, errors.Join(errors.New("cannot read the replica's state"), err)
	}
	refused := m.Node.InstallSnapshot(state, false) // also if it has one at this index
	n := raftOf(m.Node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	last, err := readRaftSnapshot(n)
	if err != nil || last.Index < applied {
		return s, fmt.Errorf("take a snapshot: %w", errors.Join(refused, err))
	}
	s = RaftSnapshot(*last)
	s.State = state
	return s, nil
}

// InstallSnapshot gives a paused follower its leader's snapshot. The follower keeps its term, its vote
// and all later entries. It returns false unless the follower is idle, knows the snapshot's last entry
// to be committed, and has applied no later one.
func (r *Raft) InstallSnapshot(m Member, s RaftSnapshot) (bool, error) {
	if m.Node.MembershipChangeInProgress() { // the snapshot could cover that entry, and the member would never apply it
		return false, nil
	}
	n := raftOf(m.Node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	commit := *raftCommit.of(n)
	idle := m.Node.State() == server.Follower && *raftPaused.of(n) && *raftCatchup.of(n) == nil &&
		*raftProcessed.of(n) == commit
	if !idle || s.Index < max(commit, *raftCompacted.of(n)) || s.Index > min(*raftHeldCommit.of(n), *raftLastIndex.of(n)) {
		return false, nil
	}
	return true, writeRaftSnapshot(n, (*snapshot)(&s))
}

// Adopt replaces a consumer's own state, after InstallSnapshot.
func (m Member) Adopt(s RaftSnapshot) error {
	defer m.Rederive()
	state, err := consumerStateOf(s.State)
	m.lock().Lock()
	defer m.lock().Unlock()
	switch store := *consumerStore.of(m.consumer); {
	case store == nil || err != nil:
		return err
	case state.Delivered == server.SequencePair{}: // ForceUpdate would read the old state from its file
		return store.Reset(0)
	default:
		return store.ForceUpdate(state)
	}
}

// Empty drops all messages of a paused stream. failed is its count of publishes that got no sequence.
func (m Member) Empty(failed uint64) error {
	return m.dropMessages(&server.StreamReplicatedState{Failed: failed})
}

// Command encodes a message for Append.
func (m *Message) Command() []byte {
	return encodeStreamMsg(m.Subject, "", m.Header, m.Body, m.Seq, m.Time, false)
}

// Append stores a message as a catch-up does. It takes the missing ones before it for deleted.
func (m Member) Append(seq uint64, command []byte) error {
	if err := m.SkipTo(seq - 1); err != nil {
		return err
	}
	_, err := storeFromCatchup(m.stream, command)
	return err
}

// SkipTo takes the sequences after a stream's last one for deleted.
func (m Member) SkipTo(last uint64) (err error) {
	if reached := streamState(m.stream).LastSeq; reached < last {
		_, err = storeFromCatchup(m.stream, encodeDeleteRange(&server.DeleteRange{First: reached + 1, Num: last - reached}))
	}
	return err
}

// StartAfresh empties a follower, and its log. It keeps its term, its vote and its list of
// members. It returns false if the follower is not idle, or if its term or its log differs from the status.
func (r *Raft) StartAfresh(m Member, was RaftStatus) (bool, error) {
	n := raftOf(m.Node)
	ifIdle := func(do func()) bool {
		raftLock.of(n).Lock()
		defer raftLock.of(n).Unlock()
		idle := m.Node.State() == server.Follower && *raftTerm.of(n) == was.Term &&
			!*raftPaused.of(n) && *raftProcessed.of(n) >= *raftCommit.of(n) &&
			(Position{*raftLastTerm.of(n), *raftLastIndex.of(n)}) == was.Last()
		if idle {
			do()
		}
		return idle
	}
	if !ifIdle(func() {}) {
		return false, nil
	}
	if was.Commit > 0 { // the server takes the lock of a replica before that of its log
		if err := m.empty(); err != nil {
			return false, err
		}
	}
	return ifIdle(func() {
		cancelCatchup(n)
		truncateWAL(n, 0, 0)
	}), nil
}

func (m Member) empty() error {
	if m.consumer == nil {
		return m.dropMessages(nil) // to its first sequence
	}
	defer m.Rederive()
	m.lock().Lock()
	defer m.lock().Unlock()
	if store := *consumerStore.of(m.consumer); store != nil {
		return store.Reset(0)
	}
	return nil
}
