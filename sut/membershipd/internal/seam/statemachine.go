package seam

import (
	"cmp"
	"errors"
	"reflect"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Machine is a stream on this server, as the state machine of its Raft log. A stream that is created
// again is another one.
type Machine struct{ stream unsafe.Pointer }

// MachineOf returns false if the server has no replica of the stream.
func MachineOf(srv *server.Server, account, stream string) (Machine, bool) {
	a, err := srv.LookupAccount(account)
	if err != nil {
		return Machine{}, false
	}
	s, err := lookupStream(a, stream)
	return Machine{s}, err == nil
}

// Machines lists the streams of an account that this server has.
func Machines(account *server.Account) (all []Machine) {
	for _, s := range streamsOf(account) {
		all = append(all, Machine{s})
	}
	return all
}

// Store returns the stream's messages.
func (m Machine) Store() server.StreamStore { return storeOf(m.stream) }

// Config returns the settings that are in force here. The store's callbacks may call it.
func (m Machine) Config() server.StreamConfig { return machineConfig(m.stream) }

// Node returns nil unless writes go through a Raft log.
func (m Machine) Node() server.RaftNode {
	if !machineIsClustered(m.stream) {
		return nil
	}
	return streamNode(m.stream)
}

// State encodes the stream for a Raft snapshot.
func (m Machine) State() []byte { return machineState(m.stream) }

// AssignedConfig returns a stream's settings in the meta group, or those that its leader has just proposed.
func AssignedConfig(srv *server.Server, account, stream string) (server.StreamConfig, bool) {
	js := jetStreamOf(srv)
	if js == nil {
		return server.StreamConfig{}, false
	}
	return clusterStreamConfig(js, account, stream)
}

func (m Machine) fields() reflect.Value {
	stream := structure{reflect.TypeFor[server.Account](), new([]error)}.follow("js").follow("streams")
	return reflect.NewAt(stream.t, m.stream).Elem()
}

// Writes returns the lock that holds back all proposals.
func (m Machine) Writes() (*sync.RWMutex, error) { return Field[sync.RWMutex](m.fields(), "writeMu") }

// Isolation returns the lock that each publish, deletion and purge holds until the consumers have heard of it.
func (m Machine) Isolation() (*sync.RWMutex, error) {
	return Field[sync.RWMutex](m.fields(), "isolateMu")
}

// MonitorQuit returns a channel that closes when the server waits for the end of the goroutine that applies the log.
func (m Machine) MonitorQuit() (<-chan struct{}, error) {
	lock, errLock := Field[sync.RWMutex](m.fields(), "mu")
	quit, err := Field[chan struct{}](m.fields(), "mqch")
	if err := errors.Join(errLock, err); err != nil {
		return nil, err
	}
	closed := make(chan struct{})
	close(closed)
	lock.RLock()
	defer lock.RUnlock()
	return cmp.Or(*quit, closed), nil
}

// MetaNode returns nil while the meta group does not run.
func MetaNode(srv *server.Server) server.RaftNode { return lookupRaftNode(srv, metaGroup) }

// Drained reports whether a leader has applied all that it has proposed.
func Drained(node server.RaftNode) bool {
	drained, err := node.LogDrained(node.Term())
	return drained || err != nil // it no longer leads
}

//go:linkname machineConfig github.com/nats-io/nats-server/v2/server.(*stream).config
func machineConfig(stream unsafe.Pointer) server.StreamConfig

//go:linkname machineIsClustered github.com/nats-io/nats-server/v2/server.(*stream).IsClustered
func machineIsClustered(stream unsafe.Pointer) bool

//go:linkname machineState github.com/nats-io/nats-server/v2/server.(*stream).stateSnapshot
func machineState(stream unsafe.Pointer) []byte

//go:linkname clusterStreamConfig github.com/nats-io/nats-server/v2/server.(*jetStream).clusterStreamConfig
func clusterStreamConfig(js unsafe.Pointer, account, stream string) (server.StreamConfig, bool)
