package seam

import (
	"os"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// A Block is one file of a stream. The server holds its lock whenever it reads it.
type Block struct {
	in    Blocks
	block *msgBlock
}

// EachBlock calls visit for the blocks of all streams of an account.
func EachBlock(account *server.Account, visit func(b Block, last bool)) {
	for _, m := range Machines(account) {
		in := m.Blocks()
		if in == nil {
			continue
		}
		filesLock.of(in.store).RLock()
		blocks := slices.Clone(*filesBlocks.of(in.store))
		filesLock.of(in.store).RUnlock()
		for i, block := range blocks {
			visit(Block{*in, block}, i == len(blocks)-1)
		}
	}
}

// Number is that in the name of the file.
func (b Block) Number() uint32 { return *blockNumber.of(b.block) }

// Path is "" after the block's removal.
func (b Block) Path() (path string) {
	b.Use(func(bool) { path = *blockPath.of(b.block) })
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

// Use locks the block and calls f, if it is part of a running stream. Only f may call Size, Cache, Open and Close.
func (b Block) Use(f func(last bool)) {
	filesLock.of(b.in.store).RLock()
	defer filesLock.of(b.in.store).RUnlock()
	blockLock.of(b.block).Lock()
	defer blockLock.of(b.block).Unlock()
	listed, last := b.in.numbered(b.Number())
	if listed == b.block && !filesClosed.of(b.in.store).Load() && !*blockClosed.of(b.block) {
		f(last)
	}
}

// Size is that of the file.
func (b Block) Size() uint64 { return *blockFileSize.of(b.block) }

// Written is like Blocks.Written for a block that the caller or a waiting reader has locked. It is 0 if writes
// may be pending, or have failed.
//
//go:norace
func (b Block) Written() uint64 {
	if *blockCache.of(b.block) != nil || *blockWriteErr.of(b.block) != nil {
		return 0
	}
	return *blockBytes.of(b.block)
}

// A Cache keeps the server's copy of a block from the garbage collector. The server can still expire it.
type Cache *cache

// Cache returns nil if the server has no copy in memory.
func (b Block) Cache() Cache {
	strong := blockCache.of(b.block)
	defer func(before *cache) { *strong = before }(*strong)
	cacheLoaded(b.block) // follows the weak pointer
	return Cache(*strong)
}

// Open returns the file through which the server reads and writes the block, until it closes that. It is nil
// while the flusher of a closed file is ending: the server would start no new one.
func (b Block) Open(last bool) (file *os.File, err error) {
	if *blockFile.of(b.block) == nil {
		expireLater(b.block) // closing an idle file stops this timer, which also frees the block's index of subjects
	}
	if !last || !*blockFlusher.of(b.block) || *blockQuitFlusher.of(b.block) != nil {
		err = openBlock(b.block, !last || *filesFlushInPlace.of(b.in.store))
	}
	return *blockFile.of(b.block), err
}

// Close closes the file, unless writes are pending.
func (b Block) Close() { _ = closeBlock(b.block) }

// FreezeStream makes all further reads and writes of the stream's files wait for ever, also after an open
// that has begun. It replaces their semaphore by one without a channel. No lock guards that pointer.
//
//go:norace
func (b Block) FreezeStream() {
	*filesDisk.of(b.in.store) = newSemaphore()
}
