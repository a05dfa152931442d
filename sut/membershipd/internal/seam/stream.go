package seam

import (
	"cmp"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// A Machine is this server's replica of a stream, so called because it is the state machine of the stream's Raft log,
// if there is one. A stream that is deleted and created again has a different Machine.
type Machine struct{ stream *stream }

// MachineOf returns the server's replica of a stream, or false if it has none.
func MachineOf(srv *server.Server, account, stream string) (Machine, bool) {
	a, err := srv.LookupAccount(account)
	if err != nil || Resolved() != nil {
		return Machine{}, false
	}
	s, err := lookupStream(a, stream)
	return Machine{s}, err == nil
}

// Machines returns this server's replicas of an account's streams.
func Machines(account *server.Account) (streams []Machine) {
	if Resolved() == nil {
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

func storeOf(s *stream) server.StreamStore   { return streamStore.under(streamLock, s) }
func streamNode(s *stream) server.RaftNode   { return streamRaft.under(streamLock, s) }
func configOf(s *stream) server.StreamConfig { return streamConfig.under(streamConfigLock, s) }

// streamState returns the state of the stream's store. It does not need the stream's lock, because a stream's store is
// never replaced.
func streamState(s *stream) (state server.StreamState) {
	if store := *streamStore.of(s); store != nil {
		store.FastState(&state)
	}
	return state
}

// Writes returns the stream's write lock. Holding it blocks all proposals, or all writes if the stream has no Raft log.
func (m Machine) Writes() *sync.RWMutex { return streamWrites.of(m.stream) }

// Isolation returns the lock that each publish, deletion and purge holds until the consumers have been notified.
func (m Machine) Isolation() *sync.RWMutex { return streamIsolation.of(m.stream) }

// MonitorQuit returns a channel that is closed when the server tells the stream's monitor, the goroutine that applies
// the Raft log, to exit.
func (m Machine) MonitorQuit() <-chan struct{} {
	return orClosed(streamMonitorQuit.under(streamLock, m.stream))
}

// Ended returns a channel that is closed when the server stops or removes this replica.
func (m Machine) Ended() <-chan struct{} { return orClosed(streamQuit.under(streamLock, m.stream)) }

// orClosed returns c, or a closed channel if c is nil. The server sets its quit channels to nil after closing them.
func orClosed(c chan struct{}) <-chan struct{} {
	closed := make(chan struct{})
	close(closed)
	return cmp.Or(c, closed)
}

// Group is like Node, but also returns a Raft node through which the stream's writes do not go yet.
func (m Machine) Group() server.RaftNode { return streamNode(m.stream) }

// Unassigned reports whether the named consumer, or the stream itself if consumer is empty, exists on this server but
// has not accepted an assignment.
func (m Machine) Unassigned(consumer string) bool {
	if consumer == "" {
		return streamAssigned.under(streamLock, m.stream) == nil
	}
	c := lookupConsumer(m.stream, consumer)
	return c != nil && consumerAssigned.under(consumerLock, c) == nil
}

// AllowGroup lets a restored stream that has left its Raft group join another one. It clears the flag which says that
// the stream is applying a Raft log, because the server leaves that flag set for such a stream.
func (m Machine) AllowGroup() {
	if !m.Unassigned("") && streamMonitorRunning.under(streamLock, m.stream) && streamNode(m.stream) == nil {
		streamLock.of(m.stream).Lock()
		defer streamLock.of(m.stream).Unlock()
		*streamMonitorRunning.of(m.stream) = false
	}
}

// Discard deletes this server's replica, without publishing an advisory.
func (m Machine) Discard() error { return stopStream(m.stream, true, false) }

// DiscardLog restarts the replica with an empty Raft log.
func (m Machine) DiscardLog(why error) { resetClusteredState(m.stream, nil, why) }
