package seam

import (
	"errors"
	"reflect"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// AfterUpdates has a store call f after each change, in the goroutine that made it, and before any
// client hears of it. The store is not locked then, but its stream may be.
func AfterUpdates(store server.StreamStore, f func(msgs int64, seq uint64, subject string)) error {
	return wrapUpdates(store, func(own server.StorageUpdateHandler) server.StorageUpdateHandler {
		return func(msgs, bytes int64, seq uint64, subject string) {
			own(msgs, bytes, seq, subject)
			f(msgs, seq, subject)
		}
	})
}

func wrapUpdates(store server.StreamStore, wrap func(server.StorageUpdateHandler) server.StorageUpdateHandler) error {
	fields := reflect.ValueOf(store).Elem()
	lock, errLock := Field[sync.RWMutex](fields, "mu")
	callback, err := Field[server.StorageUpdateHandler](fields, "scb")
	if err := errors.Join(errLock, err); err != nil {
		return err
	}
	lock.Lock()
	defer lock.Unlock()
	if own := *callback; own != nil {
		*callback = wrap(own)
	}
	return nil
}

// ExpireSoon has a store look for expired messages within a quarter of a second.
func ExpireSoon(store server.StreamStore) {
	v := reflect.ValueOf(store)
	lock, err := Field[sync.RWMutex](v.Elem(), "mu")
	if err != nil {
		return // AfterUpdates reports it
	}
	lock.Lock()
	defer lock.Unlock()
	if store.Type() == server.FileStorage {
		resetFileAgeCheck(v.UnsafePointer(), 1)
	} else {
		resetMemoryAgeCheck(v.UnsafePointer(), 1)
	}
}

// Appender is the end of a store in files.
type Appender struct{ *Blocks }

// OpenAppender takes a store in files.
func OpenAppender(store server.StreamStore) (*Appender, error) {
	blocks, err := blocksOf(store)
	return &Appender{blocks}, err
}

// Dir is the stream's directory.
func (a *Appender) Dir() string { return a.config.of(a.store).StoreDir }

// ReliesOnLog reports whether the store is synced only for Raft snapshots, while the log is synced always.
// After a crash the server cuts such a store back to its snapshot.
func (a *Appender) ReliesOnLog() bool { return a.syncOnFlush.of(a.store).Load() }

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
	a.lock.of(a.store).RLock()
	defer a.lock.of(a.store).RUnlock()
	if !a.writable() {
		return Extent{}
	}
	blocks, state := *a.list.of(a.store), a.state.of(a.store)
	last := blocks[len(blocks)-1]
	a.blockLock.of(last).RLock()
	defer a.blockLock.of(last).RUnlock()
	x := Extent{FirstSeq: state.FirstSeq, LastSeq: state.LastSeq, Msgs: state.Msgs, Blocks: len(blocks),
		Last: *a.number.of(last), Size: *a.fileSize.of(last), Begins: atomic.LoadUint64(a.first.of(last))}
	if len(blocks) > 1 {
		x.Previous = *a.number.of(blocks[len(blocks)-2])
	}
	return x
}

func (a *Appender) writable() bool {
	return len(*a.list.of(a.store)) > 0 && !a.closed.of(a.store).Load()
}

// Tombstone appends the record of a deletion. It reaches the file with the next record, or with Flush.
func (a *Appender) Tombstone(seq uint64) error {
	a.lock.of(a.store).Lock()
	defer a.lock.of(a.store).Unlock()
	state := a.state.of(a.store)
	if !a.writable() || seq > state.LastSeq {
		return nil
	}
	return writeTombstoneNoFlush(a.store, seq, state.LastTime.UnixNano())
}

// Flush writes what is pending.
func (a *Appender) Flush() error {
	a.lock.of(a.store).Lock()
	defer a.lock.of(a.store).Unlock()
	if !a.writable() {
		return nil
	}
	return flushLastBlock(a.store)
}

//go:linkname writeTombstoneNoFlush github.com/nats-io/nats-server/v2/server.(*fileStore).writeTombstoneNoFlush
func writeTombstoneNoFlush(store unsafe.Pointer, seq uint64, ts int64) error

//go:linkname flushLastBlock github.com/nats-io/nats-server/v2/server.(*fileStore).checkAndFlushLastBlock
func flushLastBlock(store unsafe.Pointer) error

//go:linkname resetFileAgeCheck github.com/nats-io/nats-server/v2/server.(*fileStore).resetAgeChk
func resetFileAgeCheck(store unsafe.Pointer, delta int64)

//go:linkname resetMemoryAgeCheck github.com/nats-io/nats-server/v2/server.(*memStore).resetAgeChk
func resetMemoryAgeCheck(store unsafe.Pointer, delta int64)
