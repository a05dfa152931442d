package seam

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// The first byte of an entry in the log of the meta group.
const (
	opAssignStream   = 0
	opAssignConsumer = 1
	opRemoveConsumer = 3
	opUpdateStream   = 11
)

// OnAssignments lets f replace the JSON of each assignment before this server applies it. One is late if the meta
// leader had it before this server heard from it. f runs under the lock of the meta group, and must not change its
// argument.
func OnAssignments(srv *server.Server, f func(assignment []byte, late bool) []byte) {
	meta := MetaNode(srv)
	if meta == nil {
		return
	}
	goal := raftGoal.of(raftOf(meta))
	onCommitted(meta, func(committed *server.CommittedEntry) {
		for _, e := range committed.Entries {
			if e.Type == server.EntryNormal && len(e.Data) > 0 &&
				(e.Data[0] == opAssignStream || e.Data[0] == opAssignConsumer) {
				if next := f(e.Data[1:], committed.Index <= *goal); !bytes.Equal(next, e.Data[1:]) {
					e.Data = append([]byte{e.Data[0]}, next...)
				}
			}
		}
	})
}

// OnEdits tells f of each edit of a stream that this server is about to apply. f runs under the lock of the meta group.
// old is nil if the present settings cannot be read without waiting. The edits in a snapshot are missed.
func (j *JetStream) OnEdits(meta server.RaftNode, f func(account string, old, next *server.StreamConfig)) {
	onCommitted(meta, func(committed *server.CommittedEntry) {
		for _, e := range committed.Entries {
			if e.Type != server.EntryNormal || len(e.Data) == 0 || e.Data[0] != opUpdateStream {
				continue
			}
			var edit struct {
				Client server.ClientInfo
				Stream server.StreamConfig
			}
			if json.Unmarshal(e.Data[1:], &edit) == nil {
				account := cmp.Or(edit.Client.Service, edit.Client.Account)
				f(account, j.tryConfig(account, edit.Stream.Name), &edit.Stream)
			}
		}
	})
}

func (j *JetStream) tryConfig(account, stream string) *server.StreamConfig {
	if !jsLock.of(j.js).TryRLock() { // its holder may wait for the lock of the meta group
		return nil
	}
	defer jsLock.of(j.js).RUnlock()
	if sa := appliedStream(j.js, account, stream); sa != nil {
		return *saConfig.of(sa)
	}
	return nil
}

// onCommitted lets f change entries before this server applies them. It runs under the lock of the group.
func onCommitted(node server.RaftNode, f func(*server.CommittedEntry)) {
	applyQueue.onPush(*raftApplyQueue.of(raftOf(node)), func(committed *server.CommittedEntry, _ uint64) {
		if committed != nil {
			f(committed)
		}
	})
}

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

// stateRoom holds the JSON of a state that has two sequences.
const stateRoom = 200

// ReserveStart returns a function that gives the consumer its first sequence. Only a plan of [Cues] may call it.
//
// An assignment may have a state, as in a restore. That cannot be chosen when the entry is committed: the meta group
// is locked then, and the entries before it may replace the stream. So the assignment gets blank room.
func (c NewConsumer) ReserveStart() func(first uint64) {
	const open = 2 // the kind of entry, and a brace
	own := slices.Concat(c.entry.Data[:open], bytes.Repeat([]byte(" "), stateRoom), c.entry.Data[open:])
	c.entry.Data = own
	return func(first uint64) {
		at := server.SequencePair{Stream: first - 1}
		state, _ := json.Marshal(server.ConsumerState{Delivered: at, AckFloor: at}) // cannot fail
		copy(own[open:], fmt.Sprintf(`"state":%s,`, state))
	}
}
