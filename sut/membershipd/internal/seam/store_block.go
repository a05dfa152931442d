package seam

import (
	"os"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// This file gives access to one block of nats-server's file store, including the open file through which the server
// reads it. Package repair uses it to watch the blocks of running streams for damage. An expression such as
// *blockFile.of(b) is a private field of the server's msgBlock or fileStore (layout.go), and functions such as
// enableForWriting are the server's own (links.go).

// A Block is one of the files in which a stream stores its messages. The server holds the block's lock whenever it
// reads the file.
type Block struct {
	blocks Blocks
	block  *msgBlock
}

// EachBlock calls visit for each block of each stream in an account. last marks a stream's last block.
func EachBlock(account *server.Account, visit func(b Block, last bool)) {
	for _, m := range StreamReplicas(account) {
		list := m.Blocks()
		if list == nil {
			continue
		}
		filesLock.of(list.store).RLock()
		blocks := slices.Clone(*filesBlocks.of(list.store))
		filesLock.of(list.store).RUnlock()
		for i, block := range blocks {
			visit(Block{blocks: *list, block: block}, i == len(blocks)-1)
		}
	}
}

// Number returns the number in the block's file name.
func (b Block) Number() uint32 { return *blockNumber.of(b.block) }

// Path returns the path of the block's file, or "" if the block has been removed or closed.
func (b Block) Path() (path string) {
	b.WithLock(func(bool) { path = *blockPath.of(b.block) })
	return path
}

// Locked reports whether a goroutine holds the block's lock.
func (b Block) Locked() bool {
	lock := blockLock.of(b.block)
	free := lock.TryLock()
	if free {
		lock.Unlock()
	}
	return !free
}

// WithLock calls f with the block's lock held, unless the block has been removed or closed. Size, Cache, Open and Close
// may be called only from f.
func (b Block) WithLock(f func(last bool)) {
	filesLock.of(b.blocks.store).RLock()
	defer filesLock.of(b.blocks.store).RUnlock()
	blockLock.of(b.block).Lock()
	defer blockLock.of(b.block).Unlock()
	current, last := b.blocks.byNumber(b.Number())
	if current == b.block && !filesClosed.of(b.blocks.store).Load() && !*blockClosed.of(b.block) {
		f(last)
	}
}

// Size returns the size of the block's file, as the server has recorded it.
func (b Block) Size() uint64 { return *blockFileSize.of(b.block) }

// WrittenBytes is like [Blocks.WrittenBytes], but takes no lock. The block must be locked by the caller, or by a
// reader that is blocked. It returns 0 if writes may be pending or have failed.
//
//go:norace
func (b Block) WrittenBytes() uint64 {
	if *blockCache.of(b.block) != nil || *blockWriteErr.of(b.block) != nil {
		return 0
	}
	return *blockBytes.of(b.block)
}

// A Cache is a strong reference to the server's in-memory copy of a block, which the server itself may reference only
// weakly. It keeps the garbage collector from freeing that copy, but the server can still expire it.
type Cache *cache

// Cache returns the block's Cache, or nil if the server has no copy in memory.
func (b Block) Cache() Cache {
	strong := blockCache.of(b.block)
	// Restore the server's own reference afterwards, so that only the result keeps the copy alive.
	defer func(before *cache) { *strong = before }(*strong)
	cacheLoaded(b.block) // as a side effect, this sets *strong from the weak pointer
	return Cache(*strong)
}

// Open opens the block's file, if necessary, and returns it. The server reads and writes the block through this file
// until it closes it. last is the value that WithLock passed to its callback.
//
// The file is nil while the flusher goroutine of a previously closed file is still exiting, because the server would
// not start a new flusher then.
func (b Block) Open(last bool) (file *os.File, err error) {
	if *blockFile.of(b.block) == nil {
		// The server stopped this timer when it closed the idle file. The timer also frees the block's subject index.
		startCacheExpireTimer(b.block)
	}
	// The flusher is still marked as running, but its quit channel is gone.
	flusherExiting := *blockFlusher.of(b.block) && *blockQuitFlusher.of(b.block) == nil
	if !last || !flusherExiting {
		// Flushing in place starts no flusher, which only the last block can need.
		flushInPlace := !last || *filesFlushInPlace.of(b.blocks.store)
		err = enableForWriting(b.block, flushInPlace)
	}
	return *blockFile.of(b.block), err
}

// Close closes the block's file, unless writes are pending.
func (b Block) Close() { _ = closeFDsLocked(b.block) }

// FreezeStream makes all further disk I/O of the block's stream block forever, including the read that follows an open
// already in progress. It replaces the store's I/O semaphore with one whose channel is nil. No lock guards that
// pointer.
//
//go:norace
func (b Block) FreezeStream() {
	*filesDisk.of(b.blocks.store) = newSemaphore()
}
