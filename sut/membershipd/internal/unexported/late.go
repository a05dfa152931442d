package unexported

import (
	"errors"
	"reflect"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// The first byte of an assignment in the log of the meta group.
const (
	opAssignStream   = 0
	opAssignConsumer = 1
)

// OnLateAssignments lets f replace the JSON of each assignment that the meta leader had before this server heard
// from it. f runs under the lock of the meta group, and must not change its argument.
func OnLateAssignments(srv *server.Server, f func(assignment []byte) []byte) error {
	js, err := OpenJetStream(srv)
	meta := MetaNode(srv)
	if js == nil || meta == nil || js.at.goal == nil {
		return err
	}
	var errs []error
	queue := structure{reflect.TypeOf(meta.ApplyQ()).Elem(), &errs}
	lock, options := find[sync.Mutex](queue, "Mutex"), queue.container("ipQueueOpts", reflect.Struct)
	measure := find[func(*server.CommittedEntry) uint64](queue.follow("ipQueueOpts"), "calc")
	if err := errors.Join(errs...); err != nil {
		return err
	}
	q, goal := unsafe.Pointer(meta.ApplyQ()), js.at.goal.of(reflect.ValueOf(meta).UnsafePointer())
	lock.of(q).Lock()
	defer lock.of(q).Unlock()
	*measure.of(unsafe.Add(q, options.field.Offset)) = func(committed *server.CommittedEntry) uint64 {
		if committed == nil || committed.Index > *goal {
			return 0 // this queue has no limit
		}
		for _, e := range committed.Entries {
			if e.Type == server.EntryNormal && len(e.Data) > 0 &&
				(e.Data[0] == opAssignStream || e.Data[0] == opAssignConsumer) {
				e.Data = append([]byte{e.Data[0]}, f(e.Data[1:])...)
			}
		}
		return 0
	}
	return nil
}
