package seam

import (
	"bytes"

	"github.com/nats-io/nats-server/v2/server"
)

// The first byte of an entry in the log of the meta group.
const (
	opAssignStream   = 0
	opAssignConsumer = 1
	opRemoveConsumer = 3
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

// onCommitted lets f change entries before this server applies them. It runs under the lock of the group.
func onCommitted(node server.RaftNode, f func(*server.CommittedEntry)) {
	applyQueue.onPush(*raftApplyQueue.of(raftOf(node)), func(committed *server.CommittedEntry, _ uint64) {
		if committed != nil {
			f(committed)
		}
	})
}
