package seam

import (
	"sort"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// Appender is the end of a store in files.
type Appender struct{ *Blocks }

// OpenAppender takes a store in files.
func OpenAppender(store server.StreamStore) *Appender { return &Appender{blocksOf(store)} }

// Dir is the stream's directory.
func (a *Appender) Dir() string { return filesConfig.of(a.store).StoreDir }

// ReliesOnLog reports whether the store is synced only for Raft snapshots, while the log is synced always.
// After a crash the server cuts such a store back to its snapshot.
func (a *Appender) ReliesOnLog() bool {
	if !filesSyncOnFlush.of(a.store).Load() {
		return false
	}
	filesLock.of(a.store).RLock() // writeLast and a Cleanup set the flag for a moment, under this lock
	defer filesLock.of(a.store).RUnlock()
	return filesSyncOnFlush.of(a.store).Load()
}

// Extent is what a store has at one moment.
type Extent struct {
	FirstSeq, LastSeq, Msgs uint64
	// Numbers of blocks, 0 for none. Previous is the last but one.
	Previous, Last uint32
	Blocks         int
	Size           uint64 // of the last block
	Begins         uint64 // the first sequence of the last block
}

// Extent is zero for a store that is closed, or has no block.
func (a *Appender) Extent() Extent {
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	if !a.writable() {
		return Extent{}
	}
	blocks, state := *filesBlocks.of(a.store), filesState.of(a.store)
	last := blocks[len(blocks)-1]
	blockLock.of(last).RLock()
	defer blockLock.of(last).RUnlock()
	x := Extent{FirstSeq: state.FirstSeq, LastSeq: state.LastSeq, Msgs: state.Msgs, Blocks: len(blocks),
		Last: *blockNumber.of(last), Size: *blockFileSize.of(last), Begins: atomic.LoadUint64(blockFirst.of(last))}
	if len(blocks) > 1 {
		x.Previous = *blockNumber.of(blocks[len(blocks)-2])
	}
	return x
}

func (a *Appender) writable() bool {
	return len(*filesBlocks.of(a.store)) > 0 && !filesClosed.of(a.store).Load()
}

// Tombstone appends the record of a deletion. It reaches the file with the next record, or with Flush.
func (a *Appender) Tombstone(seq uint64) error {
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	state := filesState.of(a.store)
	if !a.writable() || seq > state.LastSeq {
		return nil
	}
	return writeTombstoneNoFlush(a.store, seq, state.LastTime.UnixNano())
}

// Flush writes what is pending.
func (a *Appender) Flush() error {
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	if !a.writable() {
		return nil
	}
	return flushLastBlock(a.store)
}

// Overdue lists the messages whose TTL has passed, and that the store's timer has not removed yet.
func (a *Appender) Overdue(each func(seq uint64, expired int64)) {
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	if wheel := *filesTTLs.of(a.store); wheel != nil {
		wheel.ExpireTasks(func(seq uint64, expired int64) bool { each(seq, expired); return false })
	}
}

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
		if err := recalculateSubject(block, subject, state); err != nil || state.Last == seq {
			*blockSubjects.of(block) = nil
			_ = indexSubjects(block) // else the next read of the block does it
		}
	})
}
