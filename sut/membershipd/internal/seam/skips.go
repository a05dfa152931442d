package seam

import (
	"errors"
	"reflect"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// skipUpTo is the command with which a replica skips the sequences up to last that it has not reached.
func skipUpTo(last uint64) []byte { return encodeDeleteRange(&server.DeleteRange{First: 1, Num: last}) }

// ProposeSkip brings all replicas of a stream to the sequence last, at least.
func ProposeSkip(node server.RaftNode, last uint64) error {
	return node.Propose(node.Term(), skipUpTo(last))
}

// SkipBefore calls last before each message or gap that a leader proposes, under the group's lock. Unless
// that returns 0, the command of ProposeSkip goes first.
func SkipBefore(node server.RaftNode, last func() uint64) error {
	var errs []error
	raft := structure{reflect.TypeOf(node).Elem(), &errs}
	proposals, queue := raft.pointer("prop"), findQueue(raft.follow("prop"))
	entry := find[*server.Entry](queue.item, "Entry")
	if err := errors.Join(errs...); err != nil {
		return err
	}
	q := *proposals.of(reflect.ValueOf(node).UnsafePointer())
	queue.onPush(q, func(proposal unsafe.Pointer, _ uint64) {
		if !takesSequences(*entry.of(proposal)) {
			return
		}
		if seq := last(); seq > 0 {
			skip := reflect.New(queue.item.t)
			skip.Elem().Set(reflect.NewAt(queue.item.t, proposal).Elem()) // with its term
			*entry.of(skip.UnsafePointer()) = &server.Entry{Type: server.EntryNormal, Data: skipUpTo(seq)}
			queue.waiting.in(q).Set(reflect.Append(queue.waiting.in(q), skip))
		}
	})
	return nil
}

func takesSequences(e *server.Entry) bool {
	return e.Type == server.EntryNormal && len(e.Data) > 0 &&
		(e.Data[0] == opMessage || e.Data[0] == opCompressedMessage || e.Data[0] == opSkip)
}

//go:linkname encodeDeleteRange github.com/nats-io/nats-server/v2/server.encodeDeleteRange
func encodeDeleteRange(skip *server.DeleteRange) []byte
