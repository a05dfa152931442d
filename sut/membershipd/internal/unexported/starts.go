package unexported

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// stateRoom holds the JSON of a state that has two sequences.
const stateRoom = 200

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
	waiting sync.Map // the stream of a copy -> func()
}

// Choose begins to look at the assignments that have a start time. wanted runs under the lock of the meta group.
// first runs just before an assignment is applied, and may return 0 to leave it.
func (s *Starts) Choose(meta server.RaftNode, wanted func(NewConsumer) bool, first func(NewConsumer) uint64) error {
	return onCommitted(meta, func(c *server.CommittedEntry) { s.prepare(c, wanted, first) })
}

func (s *Starts) prepare(c *server.CommittedEntry, wanted func(NewConsumer) bool, first func(NewConsumer) uint64) {
	for i, e := range slices.Backward(c.Entries) {
		var consumer NewConsumer
		if e.Type != server.EntryNormal || !bytes.HasPrefix(e.Data, []byte{opAssignConsumer, '{'}) ||
			!bytes.Contains(e.Data, []byte(`"opt_start_time"`)) || json.Unmarshal(e.Data[1:], &consumer) != nil ||
			!wanted(consumer) {
			continue
		}
		stream := fmt.Sprint("*.", c.Index, ".", i)
		own := slices.Concat(e.Data[:2], bytes.Repeat([]byte(" "), stateRoom), e.Data[2:])
		s.waiting.Store(stream, func() {
			if seq := first(consumer); seq > 0 {
				at := server.SequencePair{Stream: seq - 1}
				state, _ := json.Marshal(server.ConsumerState{Delivered: at, AckFloor: at}) // cannot fail
				copy(own[2:], fmt.Sprintf(`"state":%s,`, state))
			}
		})
		c.Entries = slices.Concat(c.Entries[:i], []*server.Entry{cue(e, stream), {Type: e.Type, Data: own}},
			c.Entries[i+1:])
	}
}

// Cue takes the stream of a line with [NoStreamFormat]. It reports whether that was one of the copies.
func (s *Starts) Cue(stream string) bool {
	fill, waited := s.waiting.LoadAndDelete(stream)
	if waited {
		fill.(func())()
	}
	return waited
}
