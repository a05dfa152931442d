package seam

import (
	"errors"
	"reflect"
	"sort"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/stree"
)

type subjectIndex = *stree.SubjectTree[server.SimpleState]

// KeepSubjectsCurrent has a block find a subject's last message as soon as the former one is removed. The
// server puts that off, and gives up if a compaction has shortened the block meanwhile. Under
// max_msgs_per_subject it then tries to evict a removed message, for ever.
func (a *Appender) KeepSubjectsCurrent(store server.StreamStore, updated func()) error {
	var errs []error
	index := find[subjectIndex](structure{reflect.TypeOf(store).Elem(), &errs}.follow("lmb"), "fss")
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return BeforeRemovals(store, func(seq uint64, subject string) {
		a.lock.of(a.store).RLock()
		defer a.lock.of(a.store).RUnlock()
		blocks := *a.list.of(a.store)
		next := sort.Search(len(blocks), func(i int) bool { return atomic.LoadUint64(a.first.of(blocks[i])) > seq })
		if next == 0 || subject == "" {
			return
		}
		block := blocks[next-1]
		a.blockLock.of(block).Lock()
		defer a.blockLock.of(block).Unlock()
		state, ok := (*index.of(block)).Find([]byte(subject))
		if !ok || state.Last != seq {
			return
		}
		updated()
		if recalculateSubject(block, subject, state) != nil || state.Last == seq {
			*index.of(block) = nil
			_ = indexSubjects(block) // else the next read of the block does it
		}
	})
}

//go:linkname recalculateSubject github.com/nats-io/nats-server/v2/server.(*msgBlock).recalculateForSubj
func recalculateSubject(block unsafe.Pointer, subject string, state *server.SimpleState) error

//go:linkname indexSubjects github.com/nats-io/nats-server/v2/server.(*msgBlock).ensurePerSubjectInfoLoaded
func indexSubjects(block unsafe.Pointer) error
