package seam

import (
	"cmp"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// This file gives the daemon access to nats-server's private type stream, for which the server has no API.
//
// An expression such as streamWriteLock.of(s) points to a private field of s (layout.go), and
// streamStore.readLocked(streamLock, s) reads one under a lock. Functions such as lookupStream are the server's own
// (links.go). None of them may be used unless CheckLayout returns nil, so the functions that create a Machine check
// that first.

// A Machine is this server's replica of a stream, so called because it is the state machine of the stream's Raft log,
// if there is one. A stream that is deleted and created again has a different Machine.
type Machine struct{ stream *stream }

// FindStream returns the server's replica of a stream, or false if it has none.
func FindStream(srv *server.Server, account, stream string) (Machine, bool) {
	a, err := srv.LookupAccount(account)
	if err != nil || CheckLayout() != nil {
		return Machine{}, false
	}
	s, err := lookupStream(a, stream)
	return Machine{s}, err == nil
}

// StreamReplicas returns this server's replicas of an account's streams.
func StreamReplicas(account *server.Account) (streams []Machine) {
	if CheckLayout() == nil {
		for _, s := range streamsOf(account) {
			streams = append(streams, Machine{s})
		}
	}
	return streams
}

// Store returns the stream's message store.
func (m Machine) Store() server.StreamStore { return storeOf(m.stream) }

// Config returns the configuration that this replica has applied. It does not take the stream's main lock, so the
// store's callbacks may call it.
func (m Machine) Config() server.StreamConfig { return configOf(m.stream) }

// Closed reports whether the server has stopped or removed this replica.
func (m Machine) Closed() bool { return streamClosed.of(m.stream).Load() }

// BeingRestored reports whether the server is filling the stream from a backup.
func (m Machine) BeingRestored() bool { return streamRestoring.readLocked(streamLock, m.stream) }

// Node returns the stream's Raft node, or nil if its writes do not go through a Raft log.
func (m Machine) Node() server.RaftNode {
	if !streamIsClustered(m.stream) {
		return nil
	}
	return streamNode(m.stream)
}

// State returns the stream's state, encoded as for a Raft snapshot.
func (m Machine) State() []byte {
	streamLock.of(m.stream).RLock()
	defer streamLock.of(m.stream).RUnlock()
	return stateSnapshotLocked(m.stream)
}

func storeOf(s *stream) server.StreamStore   { return streamStore.readLocked(streamLock, s) }
func streamNode(s *stream) server.RaftNode   { return streamRaft.readLocked(streamLock, s) }
func streamWriteErr(s *stream) error         { return streamFailure.readLocked(streamLock, s) }
func configOf(s *stream) server.StreamConfig { return streamConfig.readLocked(streamConfigLock, s) }

// streamState returns the state of the stream's store. It does not need the stream's lock, because a stream's store is
// never replaced.
func streamState(s *stream) (state server.StreamState) {
	if store := *streamStore.of(s); store != nil {
		store.FastState(&state)
	}
	return state
}

// WriteLock returns the stream's write lock. Holding it blocks all proposals, or all writes if the stream has no Raft
// log.
func (m Machine) WriteLock() *sync.RWMutex { return streamWriteLock.of(m.stream) }

// IsolationLock returns the lock that each publish, deletion and purge holds until the consumers have been notified.
func (m Machine) IsolationLock() *sync.RWMutex { return streamIsolation.of(m.stream) }

// MonitorQuit returns a channel that is closed when the server tells the stream's monitor, the goroutine that applies
// the Raft log, to exit.
func (m Machine) MonitorQuit() <-chan struct{} {
	return orClosed(streamMonitorQuit.readLocked(streamLock, m.stream))
}

// Done returns a channel that is closed when the server stops or removes this replica.
func (m Machine) Done() <-chan struct{} { return orClosed(streamQuit.readLocked(streamLock, m.stream)) }

// orClosed returns c, or a closed channel if c is nil. The server sets its quit channels to nil after closing them.
func orClosed(c chan struct{}) <-chan struct{} {
	closed := make(chan struct{})
	close(closed)
	return cmp.Or(c, closed)
}

// Group is like Node, but also returns a Raft node through which the stream's writes do not go. While the server
// scales a stream from or to one replica, the stream can have a node and still store its writes directly
// (stream.local).
func (m Machine) Group() server.RaftNode { return streamNode(m.stream) }

// Unassigned reports whether the named consumer, or the stream itself if consumer is empty, exists on this server but
// has not accepted an assignment, the meta group's decision that this server holds it.
func (m Machine) Unassigned(consumer string) bool {
	if consumer == "" {
		return streamAssigned.readLocked(streamLock, m.stream) == nil
	}
	c := lookupConsumer(m.stream, consumer)
	return c != nil && consumerAssigned.readLocked(consumerLock, c) == nil
}

// ClearMonitorFlag lets a restored stream that has left its Raft group join another one. The server leaves
// stream.inMonitor set for such a stream, so stream.checkInMonitor would tell the monitor of the new group that one is
// running already. ClearMonitorFlag clears that flag.
func (m Machine) ClearMonitorFlag() {
	if !m.Unassigned("") && streamMonitorRunning.readLocked(streamLock, m.stream) && streamNode(m.stream) == nil {
		streamLock.of(m.stream).Lock()
		defer streamLock.of(m.stream).Unlock()
		*streamMonitorRunning.of(m.stream) = false
	}
}

// Discard deletes this server's replica, without publishing an advisory.
func (m Machine) Discard() error {
	const remove, advisory = true, false
	return stopStream(m.stream, remove, advisory)
}

// DiscardLog restarts the replica with an empty Raft log.
func (m Machine) DiscardLog(why error) { resetClusteredState(m.stream, nil, why) }
