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
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file inspects and modifies the meta group's committed entries as they enter the apply queue, just before this
// server applies them. The changes are local: they do not reach the Raft log on disk or other servers.
//
// The entries are assignments: the meta group's decisions about which servers hold a stream or a consumer.
// applyQueue.onPush (queue.go) is the hook, and an expression such as raftApplyQueue.of(n) points to a private field of
// the server's Raft node n (layout.go).

// Operations in the meta group's log, which are the first byte of an entry. JSON follows. The values are copies of the
// server's entryOp constants in jetstream_cluster.go.
const (
	opAssignStream   = 0
	opAssignConsumer = 1
	opRemoveConsumer = 3
	opUpdateStream   = 11
)

// hasOp reports whether an entry is one of the given operations.
func hasOp(e *server.Entry, ops ...byte) bool {
	return e.Type == server.EntryNormal && len(e.Data) > 0 && slices.Contains(ops, e.Data[0])
}

// OnAssignments calls f with the JSON of each stream or consumer assignment, and makes this server apply the JSON that
// f returns. late is true if the entry was already in the meta leader's log when this server first heard from that
// leader.
//
// f runs under the lock of the meta group's Raft node, and must not modify its argument.
func OnAssignments(srv *server.Server, f func(assignment []byte, late bool) []byte) {
	meta := MetaNode(srv)
	if meta == nil {
		return
	}
	indexAtFirstContact := raftCatchupGoal.of(raftOf(meta))
	onCommitted(meta, func(committed *server.CommittedEntry) {
		for _, e := range committed.Entries {
			if !hasOp(e, opAssignStream, opAssignConsumer) {
				continue
			}
			op, assignment := e.Data[0], e.Data[1:]
			late := committed.Index <= *indexAtFirstContact
			if next := f(assignment, late); !bytes.Equal(next, assignment) {
				e.Data = append([]byte{op}, next...)
			}
		}
	})
}

// OnConfigUpdates calls f for each stream configuration update that this server is about to apply, except for updates
// that arrive as part of a snapshot. old is nil if the current configuration cannot be read without blocking. f runs
// under the lock of the meta group's Raft node.
func (j *JetStream) OnConfigUpdates(meta server.RaftNode, f func(account string, old, next *server.StreamConfig)) {
	onCommitted(meta, func(committed *server.CommittedEntry) {
		for _, e := range committed.Entries {
			if account, next, ok := decodeUpdate(e); ok {
				f(account, j.tryConfig(account, next.Name), next)
			}
		}
	})
}

// decodeUpdate returns a stream's account and new configuration, or false if the entry is not a stream update.
func decodeUpdate(e *server.Entry) (account string, next *server.StreamConfig, ok bool) {
	if !hasOp(e, opUpdateStream) {
		return "", nil, false
	}
	var update struct {
		Client server.ClientInfo
		Stream server.StreamConfig
	}
	if json.Unmarshal(e.Data[1:], &update) != nil {
		return "", nil, false
	}
	return cmp.Or(update.Client.Service, update.Client.Account), &update.Stream, true // as in ClientInfo.serviceAccount
}

// tryConfig returns a stream's applied configuration, or nil if there is none or the JetStream lock is taken.
func (j *JetStream) tryConfig(account, stream string) *server.StreamConfig {
	if !jsLock.of(j.js).TryRLock() { // its holder may be waiting for the Raft node's lock, which we hold
		return nil
	}
	defer jsLock.of(j.js).RUnlock()
	if sa := appliedStream(j.js, account, stream); sa != nil {
		return *saConfig.of(sa)
	}
	return nil
}

// onCommitted calls f with each committed entry before this server applies it. f may modify the entry, and runs under
// the Raft node's lock.
func onCommitted(node server.RaftNode, f func(*server.CommittedEntry)) {
	applyQueue.onPush(*raftApplyQueue.of(raftOf(node)), func(committed *server.CommittedEntry, _ uint64) {
		if committed != nil { // the server also queues nil, as a marker
			f(committed)
		}
	})
}

// A ConsumerEntry is an entry of the meta group's log that assigns or removes a consumer. Its exported fields are
// decoded from the server's JSON. Every node decodes each entry under the meta group's lock, so they are few.
type ConsumerEntry struct {
	Client struct {
		Account string `json:"acc"`
		Service string `json:"svc"` // the stream's account, if the request came through an import
	} `json:"client"`
	Stream    string          `json:"stream"`
	Name      string          `json:"name"`
	RawConfig json.RawMessage `json:"consumer"`
	Group     struct {
		Peers []string `json:"peers"`
	} `json:"group"`

	entry *server.Entry
}

// Config decodes the consumer's configuration.
func (c ConsumerEntry) Config() (config server.ConsumerConfig) {
	_ = json.Unmarshal(c.RawConfig, &config) // the server reports an invalid entry
	return config
}

// An EntryOrigin has the fields of a [ConsumerEntry] that say which request has caused it.
type EntryOrigin struct {
	Client  server.ClientInfo `json:"client"`
	Subject string            `json:"subject"`
	Created time.Time         `json:"created"` // of the consumer
}

// Origin decodes the entry's origin. Only the plan function of [AssignmentHooks.Around] may call it.
func (c ConsumerEntry) Origin() (origin EntryOrigin) {
	_ = json.Unmarshal(c.entry.Data[1:], &origin) // the server reports an invalid entry
	return origin
}

// Assigned reports whether the entry assigns the consumer rather than removes it.
func (c ConsumerEntry) Assigned() bool { return c.entry.Data[0] == opAssignConsumer }

// AssignmentHooks runs functions just before and just after the server applies the assignment or removal of a consumer,
// or the update of a stream.
//
// The server has no hook at those points, so we insert cues into the apply queue, around the real entry. A cue is the
// assignment of a consumer to a stream that cannot exist, such as "*17". The server skips it with a debug line, at a
// point where it holds no lock. [Events] recognizes the line and runs the function for that stream name. Cues are never
// written to the Raft log.
//
// While a server starts or catches up, it decodes all entries before it applies any. Its cues may then run in any
// order, or not at all.
type AssignmentHooks struct {
	count   atomic.Uint64
	waiting sync.Map // a cue's stream name -> func()
}

// Around calls plan for each committed assignment or removal of a consumer, and arranges for the functions that plan
// returns to run before and after the server applies it. Either function may be nil. plan runs under the lock of the
// meta group's Raft node.
func (q *AssignmentHooks) Around(meta server.RaftNode, plan func(ConsumerEntry) (before, after func())) {
	q.aroundEntries(meta, func(e *server.Entry) (before, after func()) {
		consumer := ConsumerEntry{entry: e}
		if !hasOp(e, opAssignConsumer, opRemoveConsumer) || json.Unmarshal(e.Data[1:], &consumer) != nil {
			return nil, nil
		}
		return plan(consumer)
	})
}

// AroundUpdates is like [AssignmentHooks.Around], for each update of a stream's configuration.
func (q *AssignmentHooks) AroundUpdates(meta server.RaftNode,
	plan func(account string, next *server.StreamConfig) (before, after func())) {
	q.aroundEntries(meta, func(e *server.Entry) (before, after func()) {
		account, next, ok := decodeUpdate(e)
		if !ok {
			return nil, nil
		}
		return plan(account, next)
	})
}

// aroundEntries inserts cues for the functions that plan returns, before and after each committed entry.
func (q *AssignmentHooks) aroundEntries(meta server.RaftNode, plan func(*server.Entry) (before, after func())) {
	onCommitted(meta, func(c *server.CommittedEntry) {
		var cued []*server.Entry
		var copied int // number of c.Entries that are already in cued
		for i, e := range c.Entries {
			if before, after := plan(e); before != nil || after != nil {
				cued = append(cued, c.Entries[copied:i]...)
				cued = q.appendCue(cued, before)
				cued = append(cued, e)
				cued = q.appendCue(cued, after)
				copied = i + 1
			}
		}
		if cued != nil {
			c.Entries = append(cued, c.Entries[copied:]...)
		}
	})
}

// AroundSnapshots arranges for f to run before and after the server applies a snapshot of the meta group.
func (q *AssignmentHooks) AroundSnapshots(meta server.RaftNode, f func()) {
	onCommitted(meta, func(c *server.CommittedEntry) {
		if slices.ContainsFunc(c.Entries, func(e *server.Entry) bool { return e.Type == server.EntrySnapshot }) {
			c.Entries = q.appendCue(append(q.appendCue(nil, f), c.Entries...), f)
		}
	})
}

// appendCue appends a cue that runs f, unless f is nil.
func (q *AssignmentHooks) appendCue(entries []*server.Entry, f func()) []*server.Entry {
	if f == nil {
		return entries
	}
	stream := "*" + strconv.FormatUint(q.count.Add(1), 10)
	q.waiting.Store(stream, f)
	data := append([]byte{opAssignConsumer}, `{"client":{},"group":{},"consumer":{},"stream":"`+stream+`"}`...)
	return append(entries, &server.Entry{Type: server.EntryNormal, Data: data})
}

// run runs the function of the cue with this stream name, taken from a ConsumerOrphaned event. It reports whether there
// was such a cue.
func (q *AssignmentHooks) run(stream string) bool {
	f, waited := q.waiting.LoadAndDelete(stream)
	if waited {
		f.(func())()
	}
	return waited
}

// reservedStateBytes is enough space for the JSON of a consumer state with only its two sequence pairs.
const reservedStateBytes = 200

// ReserveStart returns a function that sets the stream sequence at which the new consumer starts. Only the plan
// function of [AssignmentHooks.Around] may call ReserveStart.
//
// An assignment can carry a consumer state, as it does in a restore. But we cannot choose that state when the entry is
// committed, because the meta group is locked then, and earlier entries may still replace the stream. So ReserveStart
// pads the entry's JSON with spaces, which the returned function later overwrites in place.
func (c ConsumerEntry) ReserveStart() func(first uint64) {
	const prefixLen = 2 // the operation byte and the opening brace
	padded := slices.Concat(c.entry.Data[:prefixLen], bytes.Repeat([]byte(" "), reservedStateBytes),
		c.entry.Data[prefixLen:])
	c.entry.Data = padded
	return func(first uint64) {
		// Act as if everything before first had been delivered and acknowledged.
		at := server.SequencePair{Stream: first - 1}
		state, _ := json.Marshal(server.ConsumerState{Delivered: at, AckFloor: at}) // cannot fail
		copy(padded[prefixLen:], fmt.Sprintf(`"state":%s,`, state))
	}
}
