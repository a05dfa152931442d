package seam

import (
	"context"
	"errors"
	"os"
	"reflect"
	"slices"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// A Block is one file of a stream. The server holds its lock whenever it reads it.
type Block struct {
	in    Blocks
	block unsafe.Pointer
}

// EachBlock calls visit for the blocks of all streams of an account.
func EachBlock(account *server.Account, visit func(b Block, last bool)) error {
	for _, m := range Machines(account) {
		in, err := m.Blocks()
		if err != nil {
			return err
		}
		if in == nil {
			continue
		}
		in.lock.of(in.store).RLock()
		blocks := slices.Clone(*in.list.of(in.store))
		in.lock.of(in.store).RUnlock()
		for i, block := range blocks {
			visit(Block{*in, block}, i == len(blocks)-1)
		}
	}
	return nil
}

// Number is that in the name of the file.
func (b Block) Number() uint32 { return *b.in.number.of(b.block) }

// Path is "" after the block's removal.
func (b Block) Path() (path string) {
	b.Use(func(bool) { path = *b.in.path.of(b.block) })
	return path
}

// Locked reports whether a goroutine holds the block's lock.
func (b Block) Locked() bool {
	lock := b.in.blockLock.of(b.block)
	free := lock.TryLock()
	if free {
		lock.Unlock()
	}
	return !free
}

// Use locks the block and calls f, if it is part of a running stream. Only f may call Size, Cache, Open and Close.
func (b Block) Use(f func(last bool)) {
	b.in.lock.of(b.in.store).RLock()
	defer b.in.lock.of(b.in.store).RUnlock()
	b.in.blockLock.of(b.block).Lock()
	defer b.in.blockLock.of(b.block).Unlock()
	listed, last := b.in.numbered(b.Number())
	if listed == b.block && !b.in.closed.of(b.in.store).Load() && !*b.in.blockClosed.of(b.block) {
		f(last)
	}
}

// Size is that of the file.
func (b Block) Size() uint64 { return *b.in.fileSize.of(b.block) }

// Written is like Blocks.Written for a block that the caller or a waiting reader has locked. It is 0 if writes
// may be pending, or have failed.
//
//go:norace
func (b Block) Written() uint64 {
	if *b.in.cache.of(b.block) != nil || *b.in.writeErr.of(b.block) != nil {
		return 0
	}
	return *b.in.bytes.of(b.block)
}

// A Cache keeps the server's copy of a block from the garbage collector. The server can still expire it.
type Cache unsafe.Pointer

// Cache returns nil if the server has no copy in memory.
func (b Block) Cache() Cache {
	strong := b.in.cache.of(b.block)
	defer func(before unsafe.Pointer) { *strong = before }(*strong)
	cacheLoaded(b.block) // follows the weak pointer
	return Cache(*strong)
}

// Open returns the file through which the server reads and writes the block, until it closes that. It is nil
// while the flusher of a closed file is ending: the server would start no new one.
func (b Block) Open(last bool) (file *os.File, err error) {
	if *b.in.file.of(b.block) == nil {
		expireLater(b.block) // closing an idle file stops this timer, which also frees the block's index of subjects
	}
	if !last || !*b.in.flusher.of(b.block) || *b.in.quitFlusher.of(b.block) != nil {
		err = openBlock(b.block, !last || *b.in.flushInPlace.of(b.in.store))
	}
	return *b.in.file.of(b.block), err
}

// Close closes the file, unless writes are pending.
func (b Block) Close() { _ = closeBlock(b.block) }

// FreezeStream makes all further reads and writes of the stream's files wait for ever, also after an open
// that has begun. It replaces their semaphore by one without a channel. No lock guards that pointer.
//
//go:norace
func (b Block) FreezeStream() {
	*b.in.disk.of(b.in.store) = reflect.New(b.in.diskType).UnsafePointer()
}

// Disk is the semaphore from which a server takes a token for each read and write.
type Disk chan struct{}

// DiskOf returns that of all stores and Raft logs.
func DiskOf(srv *server.Server) (Disk, error) {
	var errs []error
	fields := structure{reflect.TypeFor[server.Server](), &errs}
	semaphore, tokens := fields.pointer("dios"), find[chan struct{}](fields.follow("dios"), "ch")
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return *tokens.of(*semaphore.of(unsafe.Pointer(srv))), nil
}

// WhenInUse calls f as soon as a token is out, unless ctx ends. That token's return may wait for f.
func (d Disk) WhenInUse(ctx context.Context, f func()) {
	select {
	case d <- struct{}{}:
		f()
		<-d
	case <-ctx.Done():
	}
}

// ResignStream hands the lead of a stream and of its consumers to other nodes. It takes no lock of theirs.
func ResignStream(srv *server.Server, account, stream string) {
	js, _ := OpenJetStream(srv) // the census reports it
	if js == nil {
		return
	}
	for _, a := range js.Assets() {
		if node := lookupRaftNode(srv, a.Group); node != nil && a.Account == account && a.Stream == stream {
			_ = node.StepDown() // fails on a follower
		}
	}
}

//go:linkname cacheLoaded github.com/nats-io/nats-server/v2/server.(*msgBlock).cacheAlreadyLoaded
func cacheLoaded(block unsafe.Pointer) bool

//go:linkname closeBlock github.com/nats-io/nats-server/v2/server.(*msgBlock).closeFDsLocked
func closeBlock(block unsafe.Pointer) error

//go:linkname openBlock github.com/nats-io/nats-server/v2/server.(*msgBlock).enableForWriting
func openBlock(block unsafe.Pointer, flushInPlace bool) error

//go:linkname expireLater github.com/nats-io/nats-server/v2/server.(*msgBlock).startCacheExpireTimer
func expireLater(block unsafe.Pointer)
