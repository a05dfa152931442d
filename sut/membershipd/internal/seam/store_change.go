package seam

import (
	"cmp"
	"slices"
	"sync/atomic"
)

// This file foresees which changes may join a [Deferral].

const (
	// TombstoneSize is that of a record without a subject or a body, in bytes.
	TombstoneSize = 30
	// compactMinimum is the size above which a removal may rewrite a block.
	compactMinimum = 2 << 20
)

// A Change is what one publish or ack is about to do to a store.
type Change struct {
	Stores  bool   // a message
	Appends uint64 // bytes, at most
	Removes []Removal
}

// A Removal is that of one message.
type Removal struct {
	Seq, Size uint64
	Oldest    bool // no message of the stream is left before it
}

// RecordSize returns the bytes of a message in a block.
func RecordSize(subject string, header, body []byte) uint64 {
	const headerLength = 4
	size := TombstoneSize + len(subject) + len(body)
	if len(header) > 0 {
		size += headerLength + len(header)
	}
	return uint64(size) //nolint:gosec // lengths
}

// OnlyAppends reports whether a change leaves the other files alone: it begins no block, and neither empties nor
// compacts one. The server does those at once, so they could outlast the deferred writes that are their reason.
func (a *Appender) OnlyAppends(c Change) bool {
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	if !a.writable() {
		return false
	}
	blocks := *filesBlocks.of(a.store)
	last := blocks[len(blocks)-1]
	if blockFileSize.under(blockLock, last)+c.Appends > filesConfig.of(a.store).BlockSize {
		return false
	}
	for _, r := range c.Removes {
		i, _ := slices.BinarySearchFunc(blocks, r.Seq, func(b *msgBlock, seq uint64) int {
			return cmp.Compare(atomic.LoadUint64(blockLast.of(b)), seq)
		})
		if i == len(blocks) || !c.spares(blocks[i], blocks[i] == last) {
			return false
		}
	}
	return true
}

// spares reports whether the file of a block outlasts the change.
func (c Change) spares(b *msgBlock, last bool) bool {
	blockLock.of(b).RLock()
	defer blockLock.of(b).RUnlock()
	msgs, bytes, leavesGap := *blockMsgs.of(b), *blockBytes.of(b), false
	if last && c.Stores {
		msgs++
	}
	for _, r := range c.Removes {
		if first := atomic.LoadUint64(blockFirst.of(b)); first <= r.Seq && r.Seq <= atomic.LoadUint64(blockLast.of(b)) {
			msgs, bytes = msgs-min(msgs, 1), bytes-min(bytes, r.Size)
			leavesGap = leavesGap || !r.Oldest && r.Seq != first
		}
	}
	size := *blockFileSize.of(b)
	sparse := size > compactMinimum && 2*bytes < min(size, cmp.Or(*blockCompacted.of(b), size))
	compacts := sparse && leavesGap && !last
	return msgs > 0 && !compacts
}
