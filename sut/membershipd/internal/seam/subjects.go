package seam

import (
	"sort"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// KeepSubjectsCurrent has a block find a subject's last message as soon as the former one is removed. The
// server puts that off, and gives up if a compaction has shortened the block meanwhile. Under
// max_msgs_per_subject it then tries to evict a removed message, for ever.
func (a *Appender) KeepSubjectsCurrent(store server.StreamStore, updated func()) {
	BeforeRemovals(store, func(seq uint64, subject string) {
		filesLock.of(a.store).RLock()
		defer filesLock.of(a.store).RUnlock()
		blocks := *filesBlocks.of(a.store)
		next := sort.Search(len(blocks), func(i int) bool { return atomic.LoadUint64(blockFirst.of(blocks[i])) > seq })
		if next == 0 || subject == "" {
			return
		}
		block := blocks[next-1]
		blockLock.of(block).Lock()
		defer blockLock.of(block).Unlock()
		state, ok := (*blockSubjects.of(block)).Find([]byte(subject))
		if !ok || state.Last != seq {
			return
		}
		updated()
		if recalculateSubject(block, subject, state) != nil || state.Last == seq {
			*blockSubjects.of(block) = nil
			_ = indexSubjects(block) // else the next read of the block does it
		}
	})
}
