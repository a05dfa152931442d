package seam

import (
	"cmp"
	"errors"
	"os"
	"reflect"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Blocks tells which blocks a running server has of a stream.
type Blocks struct {
	*blockLayout

	store unsafe.Pointer
}

type blockLayout struct {
	// Of a store.
	lock                offset[sync.RWMutex]
	list                offset[[]unsafe.Pointer]
	lost                offset[*server.LostStreamData]
	state               offset[server.StreamState]
	config              offset[server.FileStoreConfig]
	closed, syncOnFlush offset[atomic.Bool]
	flushInPlace        offset[bool]
	firstMoved          offset[bool] // since the last sync
	disk                offset[unsafe.Pointer]
	diskType            reflect.Type

	// Of a block.
	blockLock                    offset[sync.RWMutex]
	number                       offset[uint32]
	first, last, bytes, fileSize offset[uint64]
	compacted                    offset[uint64] // bytes, after the last compaction
	noCompact                    offset[bool]
	lastTime                     offset[int64]
	path                         offset[string]
	file                         offset[*os.File]
	cache                        offset[unsafe.Pointer]
	flusher, blockClosed         offset[bool]
	quitFlusher                  offset[chan struct{}]
	writeErr                     offset[error]
}

var knownBlockLayout atomic.Pointer[blockLayout]

// OpenBlocks returns nil if the server is nil, or has no such stream in files.
func OpenBlocks(srv *server.Server, account, stream string) (*Blocks, error) {
	if srv != nil {
		if m, ok := MachineOf(srv, account, stream); ok {
			return m.Blocks()
		}
	}
	return nil, nil //nolint:nilnil // no error: the stream was deleted
}

// Blocks returns nil for a stream in memory.
func (m Machine) Blocks() (*Blocks, error) {
	if store := m.Store(); store != nil && store.Type() == server.FileStorage {
		return blocksOf(store)
	}
	return nil, nil //nolint:nilnil // no error
}

func blocksOf(store server.StreamStore) (*Blocks, error) {
	if knownBlockLayout.Load() == nil {
		at, err := findBlockLayout(reflect.TypeOf(store).Elem())
		if err != nil {
			return nil, err
		}
		knownBlockLayout.CompareAndSwap(nil, at)
	}
	return &Blocks{knownBlockLayout.Load(), reflect.ValueOf(store).UnsafePointer()}, nil
}

func findBlockLayout(store reflect.Type) (*blockLayout, error) {
	var errs []error
	files := structure{store, &errs}
	block := files.follow("lmb")
	start := func(name string) uintptr { return block.container(name, reflect.Struct).field.Offset }
	sequence := func(name string) offset[uint64] {
		return offset[uint64](start(name)) + find[uint64](block.follow(name), "seq")
	}
	return &blockLayout{
		lock: find[sync.RWMutex](files, "mu"), config: find[server.FileStoreConfig](files, "fcfg"),
		list: offset[[]unsafe.Pointer](files.container("blks", reflect.Slice).field.Offset),
		lost: find[*server.LostStreamData](files, "ld"), state: find[server.StreamState](files, "state"),
		closed: find[atomic.Bool](files, "closed"), syncOnFlush: find[atomic.Bool](files, "syncOnFlush"),
		flushInPlace: find[bool](files, "fip"), disk: files.pointer("dios"), diskType: files.follow("dios").t,
		firstMoved: find[bool](files, "firstMoved"),

		blockLock: find[sync.RWMutex](block, "mu"), number: find[uint32](block, "index"),
		first: sequence("first"), last: sequence("last"), bytes: find[uint64](block, "bytes"),
		lastTime: offset[int64](start("last")) + find[int64](block.follow("last"), "ts"),
		fileSize: find[uint64](block, "rbytes"), path: find[string](block, "mfn"), file: find[*os.File](block, "mfd"),
		cache: block.pointer("cache"), flusher: find[bool](block, "flusher"), blockClosed: find[bool](block, "closed"),
		compacted: find[uint64](block, "cbytes"), noCompact: find[bool](block, "noCompact"),
		writeErr: find[error](block, "werr"), quitFlusher: find[chan struct{}](block, "qch"),
	}, errors.Join(errs...)
}

// numbered returns nil if the locked store has no such block.
func (b *Blocks) numbered(number uint32) (block unsafe.Pointer, last bool) {
	all := *b.list.of(b.store)
	i, ok := sort.Find(len(all), func(i int) int { return cmp.Compare(number, *b.number.of(all[i])) })
	if !ok {
		return nil, false
	}
	return all[i], i == len(all)-1
}

// Between lists the blocks with sequences between two others, in order.
func (b *Blocks) Between(after, before uint64) (numbers []uint32) {
	b.lock.of(b.store).RLock()
	defer b.lock.of(b.store).RUnlock()
	for _, block := range *b.list.of(b.store) {
		if atomic.LoadUint64(b.last.of(block)) > after && atomic.LoadUint64(b.first.of(block)) < before {
			numbers = append(numbers, *b.number.of(block))
		}
	}
	return numbers
}

// Dropped lists the sequences that the server counts as lost, in order. It leaves out those before the
// first message: a read during a purge can add them.
func (b *Blocks) Dropped() []uint64 {
	b.lock.of(b.store).RLock()
	defer b.lock.of(b.store).RUnlock()
	lost, first := *b.lost.of(b.store), b.state.of(b.store).FirstSeq
	if lost == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(slices.Values(lost.Msgs)), func(seq uint64) bool { return seq < first })
}

// Written returns how many bytes of messages the file of a block must have at least. It is 0 for a
// block that the server has removed.
func (b *Blocks) Written(number uint32) uint64 {
	b.lock.of(b.store).RLock()
	defer b.lock.of(b.store).RUnlock()
	block, _ := b.numbered(number)
	if block == nil {
		return 0
	}
	b.blockLock.of(block).RLock()
	defer b.blockLock.of(block).RUnlock()
	bytes := *b.bytes.of(block)
	return bytes - min(bytes, uint64(unwritten(block)))
}

// TellSizes tells the server how large the files are. Its first sync would open each of them for that.
func (b *Blocks) TellSizes() {
	b.lock.of(b.store).RLock()
	defer b.lock.of(b.store).RUnlock()
	for _, block := range *b.list.of(b.store) {
		b.blockLock.of(block).Lock()
		if info, err := os.Stat(*b.path.of(block)); err == nil && *b.fileSize.of(block) == 0 {
			*b.fileSize.of(block) = uint64(info.Size())
		}
		b.blockLock.of(block).Unlock()
	}
}

// dateErasedEnds gives a block that ends with an erased record the time of its last message. Without an index
// the server takes that of the record, which is zero.
func (b *Blocks) dateErasedEnds(store server.StreamStore) (changed bool) {
	b.lock.of(b.store).RLock()
	all := slices.Clone(*b.list.of(b.store))
	b.lock.of(b.store).RUnlock()
	for _, block := range all {
		first := max(atomic.LoadUint64(b.first.of(block)), 1)
		for seq := atomic.LoadUint64(b.last.of(block)); seq >= first && b.raiseTime(block, 0) == 0; seq-- {
			if m, err := Read(store.LoadMsg(seq, nil)); err == nil {
				changed = b.raiseTime(block, m.Time) != 0
			}
		}
	}
	return changed
}

// raiseTime returns the time of a block's end, which it makes at least t.
func (b *Blocks) raiseTime(block unsafe.Pointer, t int64) int64 {
	b.blockLock.of(block).Lock()
	defer b.blockLock.of(block).Unlock()
	*b.lastTime.of(block) = max(*b.lastTime.of(block), t)
	return *b.lastTime.of(block)
}

// OrderTimes gives a block without messages the time of the one before it. A compaction sets that to zero.
// The server's binary search for a start time would then skip the blocks before it.
func (b *Blocks) OrderTimes() (changed bool) {
	b.lock.of(b.store).RLock()
	defer b.lock.of(b.store).RUnlock()
	all := *b.list.of(b.store)
	for i, block := range all {
		if i > 0 && atomic.LoadUint64(b.first.of(block)) > atomic.LoadUint64(b.last.of(block)) {
			before := b.raiseTime(all[i-1], 0)
			b.blockLock.of(block).Lock()
			if *b.lastTime.of(block) < before && (i == len(all)-1 || !b.vanishes(block)) {
				*b.lastTime.of(block), changed = before, true
			}
			b.blockLock.of(block).Unlock()
		}
	}
	return changed
}

// vanishes reports whether a sync has emptied the file of a locked block, and removes it next. It may write a false
// tombstone with the block's time then, which a start recognizes only if that is zero.
func (b *Blocks) vanishes(block unsafe.Pointer) bool {
	info, err := os.Stat(*b.path.of(block))
	return err == nil && info.Size() == 0
}

//go:linkname storeOf github.com/nats-io/nats-server/v2/server.(*stream).Store
func storeOf(stream unsafe.Pointer) server.StreamStore

//go:linkname unwritten github.com/nats-io/nats-server/v2/server.(*msgBlock).pendingWriteSizeLocked
func unwritten(block unsafe.Pointer) int
