package seam

import (
	"encoding/json"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// NewConsumer is the assignment or the removal of a consumer in the log of the meta group.
type NewConsumer struct {
	Client       server.ClientInfo
	Stream, Name string
	Config       server.ConsumerConfig `json:"consumer"`
	Group        struct{ Peers []string }

	entry *server.Entry
}

// Assigned is false for a removal.
func (c NewConsumer) Assigned() bool { return c.entry.Data[0] == opAssignConsumer }

// Cues runs functions just before and after the server assigns or removes a consumer.
//
// The server has no hook there. So the queue of committed entries gets assignments to streams that cannot exist. The
// server answers each with a debug line, and holds no lock then. The log on disk has none of them.
//
// A server that starts or catches up decodes all entries first. Its cues come in any order, or not at all.
type Cues struct {
	count   atomic.Uint64
	waiting sync.Map // the stream of a cue -> func()
}

// Around asks plan for the functions of each entry; either may be nil. plan runs under the lock of the meta group.
func (q *Cues) Around(meta server.RaftNode, plan func(NewConsumer) (before, after func())) {
	onCommitted(meta, func(c *server.CommittedEntry) {
		var cued []*server.Entry
		var copied int // so many of the server's entries are in there
		for i, e := range c.Entries {
			if e.Type != server.EntryNormal || len(e.Data) == 0 ||
				e.Data[0] != opAssignConsumer && e.Data[0] != opRemoveConsumer {
				continue
			}
			consumer := NewConsumer{entry: e}
			if json.Unmarshal(e.Data[1:], &consumer) != nil {
				continue
			}
			if before, after := plan(consumer); before != nil || after != nil {
				cued = q.appendCue(append(cued, c.Entries[copied:i]...), before)
				cued, copied = q.appendCue(append(cued, e), after), i+1
			}
		}
		if cued != nil {
			c.Entries = append(cued, c.Entries[copied:]...)
		}
	})
}

func (q *Cues) appendCue(entries []*server.Entry, f func()) []*server.Entry {
	if f == nil {
		return entries
	}
	stream := "*" + strconv.FormatUint(q.count.Add(1), 10)
	q.waiting.Store(stream, f)
	data := append([]byte{opAssignConsumer}, `{"client":{},"group":{},"consumer":{},"stream":"`+stream+`"}`...)
	return append(entries, &server.Entry{Type: server.EntryNormal, Data: data})
}

// hear takes the stream of the event ConsumerOrphaned. It reports whether that was a cue.
func (q *Cues) hear(stream string) bool {
	f, waited := q.waiting.LoadAndDelete(stream)
	if waited {
		f.(func())()
	}
	return waited
}
