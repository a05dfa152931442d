package seam

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
)

// AdoptBlocks takes the numbers of the stream's block files. It gives the server back those without messages, or
// removes them if they lie before or after all others.
//
// An emptied block stays on disk for its tombstones, and a start from the index forgets it. The tombstones of its own
// messages then go, and these are back after a crash.
func (o Opened) AdoptBlocks(numbers []uint32) (changed bool, err error) {
	b := blocksOf(storeOf(o.stream))
	defer b.OrderTimes()
	filesLock.of(b.store).Lock()
	defer filesLock.of(b.store).Unlock()
	list := filesBlocks.of(b.store)
	for _, number := range numbers {
		i, known := slices.BinarySearchFunc(*list, number, func(block *msgBlock, number uint32) int {
			return cmp.Compare(*blockNumber.of(block), number)
		})
		if known {
			continue
		}
		block := initBlock(b.store, number)
		if _, gone := os.Stat(*blockPath.of(block)); gone != nil { // its messages have just expired
			continue
		}
		changed = true
		if i == 0 || i == len(*list) {
			*blockKeyPath.of(block) = strings.TrimSuffix(*blockPath.of(block), "blk") + "key"
			err = errors.Join(err, closeAndRemoveBlock(block, true))
			continue
		}
		next := atomic.LoadUint64(blockFirst.of((*list)[i]))
		*blockFirst.of(block), *blockLast.of(block) = next, next-1
		*list, (*filesByNumber.of(b.store))[number] = slices.Insert(slices.Clone(*list), i, block), block
	}
	return changed, err
}
