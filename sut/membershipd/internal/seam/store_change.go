package seam

import (
	"cmp"
	"slices"
	"sync/atomic"
)

// This file predicts whether a publish or an ack can be part of a [GroupCommit], which lets several writes to a
// stream's file store share one sync.
//
// A GroupCommit delays only appends to the last block. The server creates, deletes and compacts block files
// immediately. If a deferred publish made it delete the block of an evicted message, a power failure could keep the
// deletion but lose the publish that justified it. So a change can be deferred only if it does nothing but append.
//
// The prediction mirrors nats-server's filestore.go. Messages are stored in block files, and a removal appends a
// tombstone, a small record that names the message. An expression such as *blockMsgs.of(b) reads a private field of
// the server's block or store (layout.go).

const (
	// TombstoneSize is the size of a tombstone in bytes, which is the size of a record without subject or body.
	TombstoneSize = 30
	// compactMinimum is the server's constant: the file size above which a removal may compact a block.
	compactMinimum = 2 << 20
)

// A Change describes what one publish or ack is about to do to a store.
type Change struct {
	StoresMessage bool   // whether it stores a message
	AppendedBytes uint64 // upper bound for the bytes that it appends
	Removes       []Removal
}

// A Removal describes the removal of one message.
type Removal struct {
	Seq, Size uint64
	Oldest    bool // the stream has no earlier message left
}

// RecordSize returns the number of bytes that a message takes in a block.
func RecordSize(subject string, header, body []byte) uint64 {
	const headerLength = 4 // the field that holds the size of the headers
	size := TombstoneSize + len(subject) + len(body)
	if len(header) > 0 {
		size += headerLength + len(header)
	}
	return uint64(size) //nolint:gosec // lengths
}

// OnlyAppends reports whether a change does nothing but append to the last block: it does not start a new block, and
// does not empty or compact any block.
func (a *Appender) OnlyAppends(c Change) bool {
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	if !a.writable() {
		return false
	}
	blocks := *filesBlocks.of(a.store)
	last := blocks[len(blocks)-1]
	lastSize := blockFileSize.readLocked(blockLock, last)             // read under the block's lock
	if lastSize+c.AppendedBytes > filesConfig.of(a.store).BlockSize { // starts a new block
		return false
	}
	for _, r := range c.Removes {
		// Find the block that has the message.
		i, _ := slices.BinarySearchFunc(blocks, r.Seq, func(b *msgBlock, seq uint64) int {
			return cmp.Compare(atomic.LoadUint64(blockLast.of(b)), seq)
		})
		if i == len(blocks) || !c.keepsFile(blocks[i], blocks[i] == last) {
			return false
		}
	}
	return true
}

// keepsFile reports whether the change neither empties the block nor makes the server compact it.
func (c Change) keepsFile(b *msgBlock, isLastBlock bool) bool {
	blockLock.of(b).RLock()
	defer blockLock.of(b).RUnlock()
	// Work out the block's live messages and bytes after the change.
	msgs, bytes := *blockMsgs.of(b), *blockBytes.of(b)
	leavesGap := false // the server compacts only after a removal from the middle of a block
	if isLastBlock && c.StoresMessage {
		msgs++
	}
	for _, r := range c.Removes {
		first := atomic.LoadUint64(blockFirst.of(b))
		if r.Seq < first || r.Seq > atomic.LoadUint64(blockLast.of(b)) {
			continue // the message is in another block
		}
		msgs -= min(msgs, 1)
		bytes -= min(bytes, r.Size)
		fromHead := r.Oldest || r.Seq == first
		leavesGap = leavesGap || !fromHead
	}
	size := *blockFileSize.of(b)
	// sparse mirrors the server's msgBlock.shouldCompactInline: the file is large, less than half of it is live, and
	// the live bytes have halved since the last compaction. It must be true whenever that function is.
	compactedBytes := *blockCompactedBytes.of(b) // 0 if the block was never compacted
	halvedSinceCompaction := compactedBytes == 0 || 2*bytes < compactedBytes
	sparse := size > compactMinimum && 2*bytes < size && halvedSinceCompaction
	compacts := sparse && leavesGap && !isLastBlock // a removal never compacts the block that is being written
	return msgs > 0 && !compacts
}
