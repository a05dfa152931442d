package unexported

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// noStreamFormat is the debug line for the assignment of a consumer whose stream does not exist.
	noStreamFormat = "Consumer create failed, could not locate stream '%s > %s'"
	// quietDebug has the server call its logger's Debugf. Raft groups prepare their lines only above 0.
	quietDebug = -1
	// stateRoom holds the JSON of a state that has two sequences.
	stateRoom = 200
)

// NewConsumer is the assignment of a consumer in the log of the meta group.
type NewConsumer struct {
	Client       server.ClientInfo
	Stream, Name string
	Config       server.ConsumerConfig `json:"consumer"`
	Group        struct{ Peers []string }
}

// Starts gives consumers their first sequence before the server creates them.
//
// The server has no hook there, but an assignment may have a state, as in a restore. That cannot be chosen when the
// entry is committed: the meta group is locked then, and the entries before it may replace the stream. So the
// assignment gets blank room, and a copy for a stream that cannot exist goes before it. The server's debug line about
// that copy is the moment to fill the room. The log on disk has neither.
//
// A server that starts or catches up decodes all entries first. Its consumers choose their own start.
type Starts struct {
	mu      sync.Mutex
	debug   *int32            // the server's setting
	waiting map[string]func() // by the stream of the copy
}

// Choose begins to look at the assignments that have a start time. wanted runs under the lock of the meta group.
// first runs just before an assignment is applied, and may return 0 to leave it.
func (s *Starts) Choose(srv *server.Server, meta server.RaftNode, wanted func(NewConsumer) bool,
	first func(NewConsumer) uint64) error {
	var errs []error
	queue := findQueue(structure{reflect.TypeOf(meta.ApplyQ()).Elem(), &errs})
	fields := structure{reflect.TypeFor[server.Server](), &errs}
	logging, debug := fields.container("logging", reflect.Struct), find[int32](fields.follow("logging"), "debug")
	if err := errors.Join(errs...); err != nil {
		return err
	}
	s.mu.Lock()
	s.debug, s.waiting = debug.of(unsafe.Add(unsafe.Pointer(srv), logging.field.Offset)), map[string]func(){}
	s.mu.Unlock()

	queue.onPush(unsafe.Pointer(meta.ApplyQ()), func(committed unsafe.Pointer, _ uint64) {
		if committed != nil {
			s.prepare((*server.CommittedEntry)(committed), wanted, first)
		}
	})
	return nil
}

func (s *Starts) prepare(c *server.CommittedEntry, wanted func(NewConsumer) bool, first func(NewConsumer) uint64) {
	for i, e := range slices.Backward(c.Entries) {
		var consumer NewConsumer
		if e.Type != server.EntryNormal || !bytes.HasPrefix(e.Data, []byte{opAssignConsumer, '{'}) ||
			!bytes.Contains(e.Data, []byte(`"opt_start_time"`)) || json.Unmarshal(e.Data[1:], &consumer) != nil ||
			!wanted(consumer) {
			continue
		}
		stream, open := fmt.Sprint("*.", c.Index, ".", i), e.Data[:bytes.LastIndexByte(e.Data, '}')]
		ahead := slices.Concat(open, fmt.Appendf(nil, `,"stream":%q}`, stream)) // the last of two fields counts
		own := slices.Concat(e.Data[:2], bytes.Repeat([]byte(" "), stateRoom), e.Data[2:])
		s.await(stream, func() {
			if seq := first(consumer); seq > 0 {
				at := server.SequencePair{Stream: seq - 1}
				state, _ := json.Marshal(server.ConsumerState{Delivered: at, AckFloor: at}) // cannot fail
				copy(own[2:], fmt.Sprintf(`"state":%s,`, state))
			}
		})
		c.Entries = slices.Concat(c.Entries[:i],
			[]*server.Entry{{Type: e.Type, Data: ahead}, {Type: e.Type, Data: own}}, c.Entries[i+1:])
	}
}

func (s *Starts) await(stream string, fill func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting[stream] = fill
	atomic.CompareAndSwapInt32(s.debug, 0, quietDebug)
}

// Hear must get all calls of the Debugf of the server's logger. It reports whether the line belongs in the log.
func (s *Starts) Hear(format string, v ...any) (logged bool) {
	var fill func()
	s.mu.Lock()
	if format == noStreamFormat {
		stream := fmt.Sprint(v[1])
		fill = s.waiting[stream]
		delete(s.waiting, stream)
	}
	if fill != nil && len(s.waiting) == 0 {
		atomic.CompareAndSwapInt32(s.debug, quietDebug, 0)
	}
	logged = fill == nil && (s.debug == nil || atomic.LoadInt32(s.debug) > 0)
	s.mu.Unlock()
	if fill != nil {
		fill()
	}
	return logged
}
