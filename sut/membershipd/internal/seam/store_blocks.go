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

	"github.com/unibus/unibus/sut/base/durable"
)

// A file store keeps a stream's messages in numbered files called blocks. Each covers a range of sequences, and a block
// without messages has a first sequence beyond its last. A removed message stays in its file until a compaction
// rewrites the file, so a block's live bytes can be fewer than its size. The index is the file index.db, from which a
// starting server loads this state instead of reading the blocks.
//
// An expression such as *blockFirst.of(b) is a private field of the server's block or store (layout.go).

// Blocks gives access to the list of blocks, or message files, of a running stream's file store.
type Blocks struct{ store *fileStore }

// FindBlocks returns the named stream's Blocks. It returns nil if srv is nil, or has no such stream with file storage.
func FindBlocks(srv *server.Server, account, stream string) *Blocks {
	if srv != nil {
		if m, ok := FindStream(srv, account, stream); ok {
			return m.Blocks()
		}
	}
	return nil
}

// Blocks returns the stream's Blocks, or nil if it has memory storage.
func (m Machine) Blocks() *Blocks { return blocksOf(m.Store()) }

func blocksOf(store server.StreamStore) *Blocks {
	if store == nil || store.Type() != server.FileStorage {
		return nil
	}
	return &Blocks{pointerIn[fileStore](store)}
}

// byNumber returns the block with the given number, or nil, and whether it is the last block. The caller must hold the
// store's lock.
func (b *Blocks) byNumber(number uint32) (block *msgBlock, last bool) {
	blocks := *filesBlocks.of(b.store)
	i, ok := sort.Find(len(blocks), func(i int) int { return cmp.Compare(number, *blockNumber.of(blocks[i])) })
	if !ok {
		return nil, false
	}
	return blocks[i], i == len(blocks)-1
}

// firstBlockAfter returns the position in blocks of the first block that begins after seq, or len(blocks).
func firstBlockAfter(blocks []*msgBlock, seq uint64) int {
	return sort.Search(len(blocks), func(i int) bool { return atomic.LoadUint64(blockFirst.of(blocks[i])) > seq })
}

// remove deletes a block and its encryption key. The caller must hold the store's lock.
func (b *Blocks) remove(block *msgBlock) error {
	// The server knows the path of the key file only if it has loaded the key.
	*blockKeyPath.of(block) = keyPath(*blockPath.of(block))
	return removeBlock(b.store, block)
}

func keyPath(block string) string { return strings.TrimSuffix(block, "blk") + "key" }

// mayExceed reports whether a block's file may contain more than the given bytes of records. It returns false only if
// the file has exactly that size and the stream has no compression, with which the size does not tell. The caller must
// hold the locks of the store and the block, and must have called ensureRawBytesLoaded.
func (b *Blocks) mayExceed(block *msgBlock, bytes uint64) bool {
	return *blockFileSize.of(block) != bytes || filesStream.of(b.store).Compression != server.NoCompression
}

func (b *Blocks) indexPath() string {
	return filepath.Join(filesConfig.of(b.store).StoreDir, "msgs", "index.db")
}

// syncBlockDir syncs the blocks' directory, which makes the creation, replacement and deletion of their files durable.
// A missing directory is not an error, because a purge renames it.
func (b *Blocks) syncBlockDir() error {
	if err := durable.SyncDir(filepath.Dir(b.indexPath())); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Between returns, in order, the numbers of the blocks that cover a sequence strictly between after and before.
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

// LostSeqs returns, in order, the sequences that the server has recorded as lost. It omits sequences before the
// stream's first, which a read during a purge can add to that record.
func (b *Blocks) LostSeqs() []uint64 {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	lost, first := *filesLost.of(b.store), filesState.of(b.store).FirstSeq
	if lost == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(slices.Values(lost.Msgs)), func(seq uint64) bool { return seq < first })
}

// WrittenBytes returns a lower bound for the bytes of messages in a block's file: its live bytes, less any that are
// still buffered. It returns 0 if the server has removed the block.
func (b *Blocks) WrittenBytes(number uint32) uint64 {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	block, _ := b.byNumber(number)
	if block == nil {
		return 0
	}
	blockLock.of(block).RLock()
	defer blockLock.of(block).RUnlock()
	bytes := *blockBytes.of(block)
	return bytes - min(bytes, uint64(pendingWriteSize(block)))
}

// LoadFileSizes fills in the file size of each block for which the server does not know it yet. The server's first
// periodic sync would otherwise open each of these files to find out.
func (b *Blocks) LoadFileSizes() {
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

// fixErasedEndTimes repairs the end time of each block whose last record was erased. A server that starts without an
// index takes that record's timestamp, which is zero. The block's last live message supplies the end time instead.
func (b *Blocks) fixErasedEndTimes(store server.StreamStore) (changed bool) {
	filesLock.of(b.store).RLock()
	blocks := slices.Clone(*filesBlocks.of(b.store))
	filesLock.of(b.store).RUnlock()
	for _, block := range blocks {
		first := max(atomic.LoadUint64(blockFirst.of(block)), 1)
		// Search backwards for a live message, for as long as the end time is zero.
		for seq := atomic.LoadUint64(blockLast.of(block)); seq >= first && endTime(block) == 0; seq-- {
			if m, err := Read(store.LoadMsg(seq, nil)); err == nil {
				changed = b.raiseEndTime(block, m.Time) != 0
			}
		}
	}
	return changed
}

// endTime returns the timestamp of a block's last record.
func endTime(block *msgBlock) int64 {
	blockLock.of(block).RLock()
	defer blockLock.of(block).RUnlock()
	return *blockLastTime.of(block)
}

// raiseEndTime raises a block's end time to at least t, and returns the result.
func (b *Blocks) raiseEndTime(block *msgBlock, t int64) int64 {
	blockLock.of(block).Lock()
	defer blockLock.of(block).Unlock()
	*blockLastTime.of(block) = max(*blockLastTime.of(block), t)
	return *blockLastTime.of(block)
}

// FixEmptyBlockTimes raises the end time of each block without messages to that of the preceding block, and reports
// whether it changed any.
//
// The server finds a start time by binary search over the blocks' end times. A compaction sets an empty block's end
// time to zero, which would make the search skip the blocks before it.
func (b *Blocks) FixEmptyBlockTimes() (changed bool) {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	blocks := *filesBlocks.of(b.store)
	for i, block := range blocks {
		if i > 0 && isEmptied(block) {
			previousEnd := endTime(blocks[i-1])
			blockLock.of(block).Lock()
			isLast := i == len(blocks)-1
			if *blockLastTime.of(block) < previousEnd && (isLast || !b.isAboutToBeRemoved(block)) {
				*blockLastTime.of(block) = previousEnd
				changed = true
			}
			blockLock.of(block).Unlock()
		}
	}
	return changed
}

// isAboutToBeRemoved reports whether the periodic sync has emptied a block's file, and will therefore remove the block
// next. The server may then write a spurious tombstone with the block's end time, and a starting server recognizes it
// as spurious only if that time is zero. The caller must hold the block's lock.
func (b *Blocks) isAboutToBeRemoved(block *msgBlock) bool {
	info, err := os.Stat(*blockPath.of(block))
	return err == nil && info.Size() == 0
}

// FirstAtOrAfter returns the number and last sequence of the first block that ends at or after seq, and whether it is
// the store's last block. If there is no such block, the number is 0, and newest is true only if the store has no
// blocks.
func (b *Blocks) FirstAtOrAfter(seq uint64) (number uint32, end uint64, newest bool) {
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	blocks := *filesBlocks.of(b.store)
	for i, block := range blocks {
		if end := atomic.LoadUint64(blockLast.of(block)); end >= seq {
			return *blockNumber.of(block), end, i == len(blocks)-1
		}
	}
	return 0, 0, len(blocks) == 0
}

// ClearLostSeqs clears the server's record of lost sequences: see [Blocks.LostSeqs].
func (b *Blocks) ClearLostSeqs() {
	filesLock.of(b.store).Lock()
	defer filesLock.of(b.store).Unlock()
	*filesLost.of(b.store) = nil
}
