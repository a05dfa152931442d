package seam

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// AfterUpdates has a store call f after each change, in the goroutine that made it, and before any
// client hears of it. The store is not locked then, but its stream may be.
func AfterUpdates(store server.StreamStore, f func(msgs int64, seq uint64, subject string)) {
	wrapUpdates(store, func(own server.StorageUpdateHandler) server.StorageUpdateHandler {
		return func(msgs, bytes int64, seq uint64, subject string) {
			own(msgs, bytes, seq, subject)
			f(msgs, seq, subject)
		}
	})
}

func wrapUpdates(store server.StreamStore, wrap func(server.StorageUpdateHandler) server.StorageUpdateHandler) {
	s := fieldsOf(store)
	s.lock.Lock()
	defer s.lock.Unlock()
	if own := *s.updated; own != nil {
		*s.updated = wrap(own)
	}
}

// storeFields are those that a store has both in files and in memory.
type storeFields struct {
	lock    *sync.RWMutex
	updated *server.StorageUpdateHandler
	remove  *server.StorageRemoveMsgHandler
	publish *func(*inMsg)
	held    *bool        // nothing expires
	timer   **time.Timer // of the next expiry
}

func fieldsOf(store server.StreamStore) storeFields {
	if store.Type() == server.FileStorage {
		return fieldsInFiles(pointerIn[fileStore](store))
	}
	return fieldsInMemory(pointerIn[memStore](store))
}

// ExpireSoon has a store look for expired messages within a quarter of a second.
func ExpireSoon(store server.StreamStore) {
	lock := fieldsOf(store).lock
	lock.Lock()
	defer lock.Unlock()
	if store.Type() == server.FileStorage {
		resetFileAgeCheck(pointerIn[fileStore](store), 1)
	} else {
		resetMemoryAgeCheck(pointerIn[memStore](store), 1)
	}
}

// Appender is the end of a store in files.
type Appender struct{ *Blocks }

// OpenAppender takes a store in files.
func OpenAppender(store server.StreamStore) *Appender { return &Appender{blocksOf(store)} }

// Dir is the stream's directory.
func (a *Appender) Dir() string { return filesConfig.of(a.store).StoreDir }

// ReliesOnLog reports whether the store is synced only for Raft snapshots, while the log is synced always.
// After a crash the server cuts such a store back to its snapshot.
func (a *Appender) ReliesOnLog() bool { return filesSyncOnFlush.of(a.store).Load() }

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
