package unexported

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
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

// Writes returns the lock that holds back all proposals. nats-server 2.15.0 has none.
func (m Machine) Writes() (*sync.RWMutex, error) { return Field[sync.RWMutex](m.fields(), "writeMu") }

// MetaNode returns nil while the meta group does not run.
func MetaNode(srv *server.Server) server.RaftNode { return lookupRaftNode(srv, metaGroup) }

// Drained reports whether a leader has applied all that it has proposed.
func Drained(node server.RaftNode) bool {
	type drainer interface {
		LogDrained(term uint64) (bool, error)
	}
	d, ok := node.(drainer)
	if !ok {
		return true
	}
	drained, err := d.LogDrained(node.Term())
	return drained || err != nil // it no longer leads
}

// A MsgID is an entry of the window for duplicates, in the server's layout.
type MsgID struct {
	ID   string
	Seq  uint64
	Time int64
}

// Remember adds to the window for duplicates. Later entries must come later in ids.
func (m Machine) Remember(ids []MsgID) error {
	var errs []error
	stream := structure{m.fields().Type(), &errs}
	lock, next := find[sync.Mutex](stream, "ddMu"), find[int](stream, "ddindex")
	window := offset[[]*MsgID](stream.field("ddarr", func(t reflect.Type) bool {
		return t.Kind() == reflect.Slice && sameLayout(t.Elem().Elem(), reflect.TypeFor[MsgID]())
	}).Offset)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	defer purgeMsgIDs(m.stream)
	lock.of(m.stream).Lock()
	defer lock.of(m.stream).Unlock()
	for _, id := range slices.Backward(ids) {
		if checkMsgID(m.stream, id.ID) == nil {
			storeMsgID(m.stream, unsafe.Pointer(&id))
		}
	}
	byTime := func(a, b *MsgID) int { return cmp.Compare(a.Time, b.Time) }
	slices.SortStableFunc((*window.of(m.stream))[*next.of(m.stream):], byTime)
	return nil
}

func sameLayout(a, b reflect.Type) bool {
	return slices.EqualFunc(reflect.VisibleFields(a), reflect.VisibleFields(b),
		func(x, y reflect.StructField) bool { return x.Type == y.Type })
}

//go:linkname machineConfig github.com/nats-io/nats-server/v2/server.(*stream).config
func machineConfig(stream unsafe.Pointer) server.StreamConfig

//go:linkname machineIsClustered github.com/nats-io/nats-server/v2/server.(*stream).IsClustered
func machineIsClustered(stream unsafe.Pointer) bool

//go:linkname machineState github.com/nats-io/nats-server/v2/server.(*stream).stateSnapshot
func machineState(stream unsafe.Pointer) []byte

//go:linkname checkMsgID github.com/nats-io/nats-server/v2/server.(*stream).checkMsgId
func checkMsgID(stream unsafe.Pointer, id string) unsafe.Pointer

//go:linkname storeMsgID github.com/nats-io/nats-server/v2/server.(*stream).storeMsgIdLocked
func storeMsgID(stream, entry unsafe.Pointer)

//go:linkname purgeMsgIDs github.com/nats-io/nats-server/v2/server.(*stream).purgeMsgIds
func purgeMsgIDs(stream unsafe.Pointer)

//go:linkname clusterStreamConfig github.com/nats-io/nats-server/v2/server.(*jetStream).clusterStreamConfig
func clusterStreamConfig(js unsafe.Pointer, account, stream string) (server.StreamConfig, bool)
