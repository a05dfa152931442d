package seam

import (
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets the daemon inspect and write to the end of nats-server's file store. Package replay uses it to
// make the store's files a complete record of a stream's removals, and package groupcommit to sync writes in
// groups.
//
// A file store keeps a stream's messages in numbered files called blocks, and appends to the last one. Removing a
// message appends a tombstone: a record with the message's sequence, which keeps a restart from bringing it back.
// An expression such as *filesBlocks.of(s) is a private field of the server's fileStore or msgBlock (layout.go),
// and functions such as flushLastBlock are the server's own (links.go).

// An Appender gives access to the write side of a file store: its last block, its tombstones and its syncing.
type Appender struct{ *Blocks }

// AppenderOf returns the Appender of a store, which must be a file store.
func AppenderOf(store server.StreamStore) *Appender { return &Appender{blocksOf(store)} }

// Dir returns the stream's directory.
func (a *Appender) Dir() string { return filesConfig.of(a.store).StoreDir }

// ReliesOnLog reports whether the store relies on its Raft log for durability: the log is synced on every write, and
// the store only for Raft snapshots. After a crash, the server truncates such a store to its last snapshot.
func (a *Appender) ReliesOnLog() bool {
	if !filesSyncOnFlush.of(a.store).Load() {
		return false
	}
	// Check again under the store's lock, because this package briefly sets the flag while it holds that lock.
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	return filesSyncOnFlush.of(a.store).Load()
}

// An Extent describes a file store's messages and blocks at one moment.
type Extent struct {
	FirstSeq, LastSeq, Msgs uint64
	// The numbers of the second-to-last and last block, or 0 if there is no such block.
	PreviousBlock, Last uint32
	Blocks              int
	Size                uint64 // size of the last block's file
	LastBlockFirstSeq   uint64 // the first sequence of the last block
}

// Extent returns the store's current Extent, which is zero if the store is closed or has no blocks.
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
		Last: *blockNumber.of(last), Size: *blockFileSize.of(last), LastBlockFirstSeq: atomic.LoadUint64(blockFirst.of(last))}
	if len(blocks) > 1 {
		x.PreviousBlock = *blockNumber.of(blocks[len(blocks)-2])
	}
	return x
}

// writable reports whether the store is open and has a block. The caller must hold the store's lock.
func (a *Appender) writable() bool {
	return len(*filesBlocks.of(a.store)) > 0 && !filesClosed.of(a.store).Load()
}

// WriteTombstone appends a tombstone for seq, unless seq is beyond the store's last sequence. The tombstone is written
// to the file with the next record, or by Flush.
func (a *Appender) WriteTombstone(seq uint64) error {
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	state := filesState.of(a.store)
	if !a.writable() || seq > state.LastSeq {
		return nil
	}
	return writeTombstoneNoFlush(a.store, seq, state.LastTime.UnixNano())
}

// Flush writes the last block's buffered records to its file.
func (a *Appender) Flush() error {
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	if !a.writable() {
		return nil
	}
	return flushLastBlock(a.store)
}

// Overdue calls each for every message whose TTL has passed but that the store has not removed yet, with its expiry
// time. each runs under the store's lock.
func (a *Appender) Overdue(each func(seq uint64, expired int64)) {
	filesLock.of(a.store).Lock()
	defer filesLock.of(a.store).Unlock()
	if wheel := *filesTTLs.of(a.store); wheel != nil {
		wheel.ExpireTasks(func(seq uint64, expired int64) bool {
			each(seq, expired)
			return false // keeps the entry in the timer wheel
		})
	}
}

// KeepSubjectsCurrent makes a block update its record of a subject's last message as soon as that message is removed,
// and calls updated each time.
//
// The server does this lazily, in msgBlock.recalculateForSubj, and gives up if a compaction has shortened the block
// in the meantime. With max_msgs_per_subject, it then tries forever to evict a message that is already gone.
func (a *Appender) KeepSubjectsCurrent(store server.StreamStore, updated func()) {
	BeforeRemovals(store, func(seq uint64, subject string) {
		filesLock.of(a.store).RLock()
		defer filesLock.of(a.store).RUnlock()
		blocks := *filesBlocks.of(a.store)
		next := firstBlockAfter(blocks, seq)
		if next == 0 || subject == "" { // no block has seq, or a purge has removed several messages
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
			// The server's update has failed, so rebuild the block's whole subject index.
			*blockSubjects.of(block) = nil
			_ = indexSubjects(block) // if this fails, the next read of the block rebuilds the index
		}
	})
}
