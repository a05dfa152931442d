package seam

import (
	"github.com/nats-io/nats-server/v2/server"
)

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
		return cutStreamTo(m.stream, nil) // to its first sequence
	}
	m.lock().Lock()
	defer m.lock().Unlock()
	if store := *consumerStore.of(m.consumer); store != nil {
		return store.Reset(0)
	}
	return nil
}
