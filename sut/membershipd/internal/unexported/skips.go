package unexported

import (
	"errors"
	"reflect"
	"sync"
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
	queue := raft.follow("prop")
	proposals, lock := raft.pointer("prop"), find[sync.Mutex](queue, "Mutex")
	options := queue.container("ipQueueOpts", reflect.Struct)
	calc := queue.follow("ipQueueOpts").container("calc", reflect.Func)
	waiting := queue.container("elts", reflect.Slice)
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	proposed := structure{waiting.field.Type.Elem().Elem(), &errs}
	entry := find[*server.Entry](proposed, "Entry")
	if len(errs) > 0 {
		return errs[0]
	}
	q := *proposals.of(reflect.ValueOf(node).UnsafePointer())
	lock.of(q).Lock()
	defer lock.of(q).Unlock()
	// The queue measures each proposal before it takes it.
	measure := offset[func(unsafe.Pointer) uint64](options.field.Offset + calc.field.Offset).of(q)
	own := *measure
	*measure = func(proposal unsafe.Pointer) uint64 {
		if takesSequences(*entry.of(proposal)) {
			if seq := last(); seq > 0 {
				skip := reflect.New(proposed.t)
				skip.Elem().Set(reflect.NewAt(proposed.t, proposal).Elem()) // with its term
				*entry.of(skip.UnsafePointer()) = &server.Entry{Type: server.EntryNormal, Data: skipUpTo(seq)}
				waiting.in(q).Set(reflect.Append(waiting.in(q), skip))
			}
		}
		if own == nil {
			return 0
		}
		return own(proposal)
	}
	return nil
}

func takesSequences(e *server.Entry) bool {
	return e.Type == server.EntryNormal && len(e.Data) > 0 &&
		(e.Data[0] == opMessage || e.Data[0] == opCompressedMessage || e.Data[0] == opSkip)
}

//go:linkname encodeDeleteRange github.com/nats-io/nats-server/v2/server.encodeDeleteRange
func encodeDeleteRange(skip *server.DeleteRange) []byte
