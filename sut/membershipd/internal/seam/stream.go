package seam

import (
	"cmp"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// Machine is a stream on this server, as the state machine of its Raft log. A stream that is created
// again is another one.
type Machine struct{ stream *stream }

// MachineOf returns false if the server has no replica of the stream.
func MachineOf(srv *server.Server, account, stream string) (Machine, bool) {
	a, err := srv.LookupAccount(account)
	if err != nil || Resolved() != nil {
		return Machine{}, false
	}
	s, err := lookupStream(a, stream)
	return Machine{s}, err == nil
}

// Machines lists the streams of an account that this server has.
func Machines(account *server.Account) (all []Machine) {
	if Resolved() == nil {
		for _, s := range streamsOf(account) {
			all = append(all, Machine{s})
		}
	}
	return all
}

// Store returns the stream's messages.
func (m Machine) Store() server.StreamStore { return storeOf(m.stream) }

// Config returns the settings that are in force here. The store's callbacks may call it.
func (m Machine) Config() server.StreamConfig { return machineConfig(m.stream) }

// Closed reports whether the server has stopped or removed this replica.
func (m Machine) Closed() bool { return streamClosed.of(m.stream).Load() }

// Node returns nil unless writes go through a Raft log.
func (m Machine) Node() server.RaftNode {
	if !machineIsClustered(m.stream) {
		return nil
	}
	return streamNode(m.stream)
}

// State encodes the stream for a Raft snapshot.
func (m Machine) State() []byte {
	streamLock.of(m.stream).RLock()
	defer streamLock.of(m.stream).RUnlock()
	return memberStreamState(m.stream)
}

func storeOf(s *stream) server.StreamStore        { return streamStore.under(streamLock, s) }
func streamNode(s *stream) server.RaftNode        { return streamRaft.under(streamLock, s) }
func machineConfig(s *stream) server.StreamConfig { return streamConfig.under(streamConfigLock, s) }

// streamState does not wait for the stream's lock: a stream never gets another store.
func streamState(s *stream) (state server.StreamState) {
	if store := *streamStore.of(s); store != nil {
		store.FastState(&state)
	}
	return state
}

// Writes returns the lock that holds back all proposals, or all writes of a stream without a Raft log.
func (m Machine) Writes() *sync.RWMutex { return streamWrites.of(m.stream) }

// Isolation returns the lock that each publish, deletion and purge holds until the consumers have heard of it.
func (m Machine) Isolation() *sync.RWMutex { return streamIsolation.of(m.stream) }

// MonitorQuit returns a channel that closes when the server waits for the end of the goroutine that applies the log.
func (m Machine) MonitorQuit() <-chan struct{} {
	return orClosed(streamMonitorQuit.under(streamLock, m.stream))
}

// Ended returns a channel that closes when the server stops or removes this replica.
func (m Machine) Ended() <-chan struct{} { return orClosed(streamQuit.under(streamLock, m.stream)) }

// orClosed takes a channel that the server forgets once it has closed it.
func orClosed(c chan struct{}) <-chan struct{} {
	closed := make(chan struct{})
	close(closed)
	return cmp.Or(c, closed)
}

// Group is like Node, but also returns a Raft group that does not take the writes yet.
func (m Machine) Group() server.RaftNode { return streamNode(m.stream) }

// Unassigned reports whether the server has a replica that did not accept its assignment.
func (m Machine) Unassigned(consumer string) bool {
	if consumer == "" {
		return streamAssigned.under(streamLock, m.stream) == nil
	}
	c := lookupConsumer(m.stream, consumer)
	return c != nil && consumerAssigned.under(consumerLock, c) == nil
}

// AllowGroup lets a restored stream that has left its Raft group join another. The server never notes that
// it has stopped applying the first log.
func (m Machine) AllowGroup() {
	if !m.Unassigned("") && streamRuns.under(streamLock, m.stream) && streamNode(m.stream) == nil {
		streamLock.of(m.stream).Lock()
		defer streamLock.of(m.stream).Unlock()
		*streamRuns.of(m.stream) = false
	}
}

// Discard deletes this server's replica.
func (m Machine) Discard() error { return haltStream(m.stream, true, false) }

// DiscardLog starts the replica again with an empty Raft log.
func (m Machine) DiscardLog(why error) { resetClusteredState(m.stream, nil, why) }
