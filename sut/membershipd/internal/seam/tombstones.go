package seam

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"sort"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// BeforePeriodicSync has the store's timer call f before each sync.
func (a *Appender) BeforePeriodicSync(store server.StreamStore, f func()) error {
	timer, err := Field[*time.Timer](reflect.ValueOf(store).Elem(), "syncTmr")
	if err != nil {
		return err
	}
	a.lock.of(a.store).Lock()
	defer a.lock.of(a.store).Unlock()
	if *timer == nil { // the store is closed
		return nil
	}
	(*timer).Stop()
	interval := a.config.of(a.store).SyncInterval
	*timer = time.AfterFunc(interval/2+rand.N(interval/2+1), func() { //nolint:gosec // it spreads the syncs
		f()
		syncBlocks(a.store) // it resets the timer
	})
	return nil
}

// CompactHeads compacts the blocks that may begin with a message whose tombstone the next sync drops.
//
// A sync compacts blocks, and keeps a tombstone only if its message lies between two live ones of a block. A
// message before the first live one can still be in that file, and would return after a crash.
func (a *Appender) CompactHeads() (compacted bool, err error) {
	a.lock.of(a.store).RLock()
	blocks, first := slices.Clone(*a.list.of(a.store)), a.state.of(a.store).FirstSeq
	a.lock.of(a.store).RUnlock()
	for i := 1; i < len(blocks)-1; i++ { // the last block is never compacted
		var due []uint64
		a.withBlock(blocks[i], func(block unsafe.Pointer) {
			idle := *a.noCompact.of(block) && !*a.firstMoved.of(a.store)
			if !idle && sizeBlock(block) == nil && *a.bytes.of(block)*2 < *a.fileSize.of(block) {
				for _, t := range tombstones(block) {
					due = append(due, t.seq)
				}
			}
		})
		for _, seq := range due {
			next := sort.Search(i, func(j int) bool { return atomic.LoadUint64(a.first.of(blocks[j])) > seq })
			if seq < first || next == 0 || next == i || atomic.LoadUint64(a.last.of(blocks[next-1])) >= seq {
				continue
			}
			a.withBlock(blocks[next], func(block unsafe.Pointer) {
				live := *a.bytes.of(block)
				if sizeBlock(block) == nil && live < *a.fileSize.of(block) && live != *a.compacted.of(block) {
					compacted, err = true, errors.Join(err, compactBlock(block))
				}
			})
		}
	}
	return compacted, err
}

// withBlock calls f with the locks that a compaction needs, unless the block was removed.
func (a *Appender) withBlock(block unsafe.Pointer, f func(block unsafe.Pointer)) {
	a.lock.of(a.store).RLock()
	defer a.lock.of(a.store).RUnlock()
	a.blockLock.of(block).Lock()
	defer a.blockLock.of(block).Unlock()
	if listed, _ := a.numbered(*a.number.of(block)); listed == block && a.writable() && !*a.blockClosed.of(block) {
		f(block)
	}
}

//go:linkname tombstones github.com/nats-io/nats-server/v2/server.(*msgBlock).tombsLocked
func tombstones(block unsafe.Pointer) []struct {
	seq uint64
	ts  int64
}

//go:linkname sizeBlock github.com/nats-io/nats-server/v2/server.(*msgBlock).ensureRawBytesLoaded
func sizeBlock(block unsafe.Pointer) error

//go:linkname compactBlock github.com/nats-io/nats-server/v2/server.(*msgBlock).compact
func compactBlock(block unsafe.Pointer) error

//go:linkname syncBlocks github.com/nats-io/nats-server/v2/server.(*fileStore).syncBlocks
func syncBlocks(store unsafe.Pointer)
