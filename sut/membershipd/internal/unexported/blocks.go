package unexported

import (
	"errors"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Blocks tells which blocks a running server has of a stream.
type Blocks struct {
	store           unsafe.Pointer
	lock, blockLock offset[sync.RWMutex]
	first, last     offset[uint64]
	lost            offset[*server.LostStreamData]
	state           offset[server.StreamState]
	byNumber        container
	bytes, fileSize offset[uint64]
	path            offset[string]
}

// OpenBlocks returns nil if the server is nil, or has no such stream in files.
func OpenBlocks(srv *server.Server, account, stream string) (*Blocks, error) {
	store := fileStoreOf(srv, account, stream)
	if store == nil {
		return nil, nil //nolint:nilnil // no error: the stream was deleted
	}
	var errs []error
	files := structure{reflect.TypeOf(store).Elem(), &errs}
	block := files.follow("bim")
	sequence := func(name string) offset[uint64] {
		return offset[uint64](block.container(name, reflect.Struct).field.Offset) + find[uint64](block.follow(name), "seq")
	}
	b := &Blocks{
		first: sequence("first"), last: sequence("last"),
		lost: find[*server.LostStreamData](files, "ld"), state: find[server.StreamState](files, "state"),
		store: reflect.ValueOf(store).UnsafePointer(), lock: find[sync.RWMutex](files, "mu"),
		byNumber:  files.container("bim", reflect.Map),
		blockLock: find[sync.RWMutex](block, "mu"), bytes: find[uint64](block, "bytes"),
		fileSize: find[uint64](block, "rbytes"), path: find[string](block, "mfn"),
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return b, nil
}

func fileStoreOf(srv *server.Server, account, stream string) server.StreamStore {
	if srv == nil {
		return nil
	}
	a, err := srv.LookupAccount(account)
	if err != nil {
		return nil
	}
	s, err := lookupStream(a, stream)
	if err != nil {
		return nil
	}
	if store := storeOf(s); store != nil && store.Type() == server.FileStorage {
		return store
	}
	return nil
}

// Between lists the blocks with sequences between two others, in order.
func (b *Blocks) Between(after, before uint64) (numbers []uint32) {
	b.lock.of(b.store).RLock()
	defer b.lock.of(b.store).RUnlock()
	for number, found := range b.byNumber.in(b.store).Seq2() {
		block := found.UnsafePointer()
		if atomic.LoadUint64(b.last.of(block)) > after && atomic.LoadUint64(b.first.of(block)) < before {
			numbers = append(numbers, uint32(number.Uint()))
		}
	}
	slices.Sort(numbers)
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
	found := b.byNumber.in(b.store).MapIndex(reflect.ValueOf(number))
	if !found.IsValid() {
		return 0
	}
	block := found.UnsafePointer()
	b.blockLock.of(block).RLock()
	defer b.blockLock.of(block).RUnlock()
	bytes := *b.bytes.of(block)
	return bytes - min(bytes, uint64(unwritten(block)))
}

// TellSizes tells the server how large the files are. Its first sync would open each of them for that.
func (b *Blocks) TellSizes() {
	b.lock.of(b.store).RLock()
	defer b.lock.of(b.store).RUnlock()
	for _, found := range b.byNumber.in(b.store).Seq2() {
		block := found.UnsafePointer()
		b.blockLock.of(block).Lock()
		if info, err := os.Stat(*b.path.of(block)); err == nil && *b.fileSize.of(block) == 0 {
			*b.fileSize.of(block) = uint64(info.Size())
		}
		b.blockLock.of(block).Unlock()
	}
}

//go:linkname storeOf github.com/nats-io/nats-server/v2/server.(*stream).Store
func storeOf(stream unsafe.Pointer) server.StreamStore

//go:linkname unwritten github.com/nats-io/nats-server/v2/server.(*msgBlock).pendingWriteSizeLocked
func unwritten(block unsafe.Pointer) int
