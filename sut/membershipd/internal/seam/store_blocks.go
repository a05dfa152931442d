package seam

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/durable"
)

// Blocks tells which blocks a running server has of a stream.
type Blocks struct{ store *fileStore }

// OpenBlocks returns nil if the server is nil, or has no such stream in files.
func OpenBlocks(srv *server.Server, account, stream string) *Blocks {
	if srv != nil {
		if m, ok := MachineOf(srv, account, stream); ok {
			return m.Blocks()
		}
	}
	return nil
}

// Blocks returns nil for a stream in memory.
func (m Machine) Blocks() *Blocks { return blocksOf(m.Store()) }

func blocksOf(store server.StreamStore) *Blocks {
	if store == nil || store.Type() != server.FileStorage {
		return nil
	}
	return &Blocks{pointerIn[fileStore](store)}
}

// numbered returns nil if the locked store has no such block.
func (b *Blocks) numbered(number uint32) (block *msgBlock, last bool) {
	all := *filesBlocks.of(b.store)
	i, ok := sort.Find(len(all), func(i int) int { return cmp.Compare(number, *blockNumber.of(all[i])) })
	if !ok {
		return nil, false
	}
	return all[i], i == len(all)-1
}

// remove deletes a block of the locked store. The server knows the file of its key only once it has read that.
func (b *Blocks) remove(block *msgBlock) error {
	*blockKeyPath.of(block) = keyPath(*blockPath.of(block))
	return removeBlock(b.store, block)
}

func keyPath(block string) string { return strings.TrimSuffix(block, "blk") + "key" }

// mayExceed reports whether a block's file may contain more than the given bytes of records. The size of a compressed
// file does not tell. It needs the locks of the store and of the block, and the file's size: see sizeBlock.
func (b *Blocks) mayExceed(block *msgBlock, bytes uint64) bool {
	return *blockFileSize.of(block) != bytes || filesStream.of(b.store).Compression != server.NoCompression
}

func (b *Blocks) indexPath() string {
	return filepath.Join(filesConfig.of(b.store).StoreDir, "msgs", "index.db")
}

// syncBlockDir makes it durable that the files of blocks were created, replaced or deleted.
func (b *Blocks) syncBlockDir() error {
	if err := durable.SyncDir(filepath.Dir(b.indexPath())); !errors.Is(err, fs.ErrNotExist) { // a purge moves it
		return err
	}
	return nil
}

// Between lists the blocks with sequences between two others, in order.
func (b *Blocks) Between(after, before uint64) (numbers []uint32) {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	for _, block := range *filesBlocks.of(b.store) {
		if atomic.LoadUint64(blockLast.of(block)) > after && atomic.LoadUint64(blockFirst.of(block)) < before {
			numbers = append(numbers, *blockNumber.of(block))
		}
	}
	return numbers
}

// Dropped lists the sequences that the server counts as lost, in order. It leaves out those before the
// first message: a read during a purge can add them.
func (b *Blocks) Dropped() []uint64 {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	lost, first := *filesLost.of(b.store), filesState.of(b.store).FirstSeq
	if lost == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(slices.Values(lost.Msgs)), func(seq uint64) bool { return seq < first })
}

// Written returns how many bytes of messages the file of a block must have at least. It is 0 for a
// block that the server has removed.
func (b *Blocks) Written(number uint32) uint64 {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	block, _ := b.numbered(number)
	if block == nil {
		return 0
	}
	blockLock.of(block).RLock()
	defer blockLock.of(block).RUnlock()
	bytes := *blockBytes.of(block)
	return bytes - min(bytes, uint64(unwritten(block)))
}

// TellSizes tells the server how large the files are. Its first sync would open each of them for that.
func (b *Blocks) TellSizes() {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	for _, block := range *filesBlocks.of(b.store) {
		blockLock.of(block).Lock()
		if info, err := os.Stat(*blockPath.of(block)); err == nil && *blockFileSize.of(block) == 0 {
			*blockFileSize.of(block) = uint64(info.Size())
		}
		blockLock.of(block).Unlock()
	}
}

// dateErasedEnds gives a block that ends with an erased record the time of its last message. Without an index
// the server takes that of the record, which is zero.
func (b *Blocks) dateErasedEnds(store server.StreamStore) (changed bool) {
	filesLock.of(b.store).RLock()
	all := slices.Clone(*filesBlocks.of(b.store))
	filesLock.of(b.store).RUnlock()
	for _, block := range all {
		first := max(atomic.LoadUint64(blockFirst.of(block)), 1)
		for seq := atomic.LoadUint64(blockLast.of(block)); seq >= first && endTime(block) == 0; seq-- {
			if m, err := Read(store.LoadMsg(seq, nil)); err == nil {
				changed = b.raiseTime(block, m.Time) != 0
			}
		}
	}
	return changed
}

// endTime is the time of a block's last record.
func endTime(block *msgBlock) int64 {
	blockLock.of(block).RLock()
	defer blockLock.of(block).RUnlock()
	return *blockLastTime.of(block)
}

// raiseTime returns the time of a block's end, which it makes at least t.
func (b *Blocks) raiseTime(block *msgBlock, t int64) int64 {
	blockLock.of(block).Lock()
	defer blockLock.of(block).Unlock()
	*blockLastTime.of(block) = max(*blockLastTime.of(block), t)
	return *blockLastTime.of(block)
}

// OrderTimes gives a block without messages the time of the one before it. A compaction sets that to zero.
// The server's binary search for a start time would then skip the blocks before it.
func (b *Blocks) OrderTimes() (changed bool) {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	all := *filesBlocks.of(b.store)
	for i, block := range all {
		if i > 0 && atomic.LoadUint64(blockFirst.of(block)) > atomic.LoadUint64(blockLast.of(block)) {
			before := endTime(all[i-1])
			blockLock.of(block).Lock()
			if *blockLastTime.of(block) < before && (i == len(all)-1 || !b.vanishes(block)) {
				*blockLastTime.of(block), changed = before, true
			}
			blockLock.of(block).Unlock()
		}
	}
	return changed
}

// vanishes reports whether a sync has emptied the file of a locked block, and removes it next. It may write a false
// tombstone with the block's time then, which a start recognizes only if that is zero.
func (b *Blocks) vanishes(block *msgBlock) bool {
	info, err := os.Stat(*blockPath.of(block))
	return err == nil && info.Size() == 0
}

// Reaching returns the first block that ends at a sequence or later, and its end. The number is 0 for none.
func (b *Blocks) Reaching(seq uint64) (number uint32, end uint64, newest bool) {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	all := *filesBlocks.of(b.store)
	for i, block := range all {
		if end := atomic.LoadUint64(blockLast.of(block)); end >= seq {
			return *blockNumber.of(block), end, i == len(all)-1
		}
	}
	return 0, 0, len(all) == 0
}

// ForgetDropped empties the list of Dropped.
func (b *Blocks) ForgetDropped() {
	filesLock.of(b.store).Lock()
	defer filesLock.of(b.store).Unlock()
	*filesLost.of(b.store) = nil
}
