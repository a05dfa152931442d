package seam

import (
	"cmp"
	"errors"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"unsafe"
)

// AdoptBlocks takes the numbers of the stream's block files. It gives the server back those without messages, or
// removes them if they lie before or after all others.
//
// An emptied block stays on disk for its tombstones, and a start from the index forgets it. The tombstones of its own
// messages then go, and these are back after a crash.
func (o Opened) AdoptBlocks(numbers []uint32) (changed bool, err error) {
	b, err := blocksOf(storeOf(o.stream))
	if err != nil {
		return false, err
	}
	var errs []error
	files := structure{reflect.TypeOf(storeOf(o.stream)).Elem(), &errs}
	byNumber := offset[map[uint32]unsafe.Pointer](files.container("bim", reflect.Map).field.Offset)
	key := find[string](files.follow("lmb"), "kfn")
	if err := errors.Join(errs...); err != nil {
		return false, err
	}
	defer b.OrderTimes()
	b.lock.of(b.store).Lock()
	defer b.lock.of(b.store).Unlock()
	list := b.list.of(b.store)
	for _, number := range numbers {
		i, known := slices.BinarySearchFunc(*list, number, func(block unsafe.Pointer, number uint32) int {
			return cmp.Compare(*b.number.of(block), number)
		})
		if known {
			continue
		}
		block := initBlock(b.store, number)
		if _, gone := os.Stat(*b.path.of(block)); gone != nil { // its messages have just expired
			continue
		}
		changed = true
		if i == 0 || i == len(*list) {
			*key.of(block) = strings.TrimSuffix(*b.path.of(block), "blk") + "key"
			err = errors.Join(err, closeAndRemoveBlock(block, true))
			continue
		}
		next := atomic.LoadUint64(b.first.of((*list)[i]))
		*b.first.of(block), *b.last.of(block) = next, next-1
		*list, (*byNumber.of(b.store))[number] = slices.Insert(slices.Clone(*list), i, block), block
	}
	return changed, err
}

//go:linkname initBlock github.com/nats-io/nats-server/v2/server.(*fileStore).initMsgBlock
func initBlock(store unsafe.Pointer, number uint32) unsafe.Pointer

//go:linkname closeAndRemoveBlock github.com/nats-io/nats-server/v2/server.(*msgBlock).dirtyCloseWithRemove
func closeAndRemoveBlock(block unsafe.Pointer, remove bool) error
