package seam

import (
	"reflect"

	"github.com/nats-io/nats-server/v2/server"
)

// StartAfresh empties a follower, and its log. It keeps its term, its vote and its list of
// members. It returns false if the follower is not idle, or if its term or its log differs from the status.
func (r *Raft) StartAfresh(m Member, was RaftStatus) (bool, error) {
	n := reflect.ValueOf(m.Node).UnsafePointer()
	ifIdle := func(do func()) bool {
		r.at.lock.of(n).Lock()
		defer r.at.lock.of(n).Unlock()
		idle := m.Node.State() == server.Follower && *r.at.term.of(n) == was.Term &&
			!*r.at.paused.of(n) && *r.at.processed.of(n) >= *r.at.commit.of(n) &&
			(Position{*r.at.lastTerm.of(n), *r.at.lastIndex.of(n)}) == was.Last()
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
	if store := *m.at.consumerStore.of(m.consumer); store != nil {
		return store.Reset(0)
	}
	return nil
}
