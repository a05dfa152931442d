package seam

// This file frees the server's caches after a caller has read through a stream. A block is one of a file store's
// message files, and a Member is a local replica. An expression such as *blockLoadedAt.of(b) is a private field of the
// server (layout.go).

// ReleaseCache lets the server drop its read caches for the block that holds seq, unless that is the last block. The
// server would otherwise keep the block's subject index for two minutes, so a scan of a key-value bucket would hold all
// keys in memory a second time.
func (m Member) ReleaseCache(seq uint64) { m.expireCache(seq, false) }

// ReleaseWriteCache is like ReleaseCache for a block that was just written, whose cache the server would keep for ten
// seconds after the write. It also clears the time of that write, as the server does for a full block that has not been
// read.
func (m Member) ReleaseWriteCache(seq uint64) { m.expireCache(seq, true) }

// expireCache makes a block look idle, and fires its cache expiry timer.
func (m Member) expireCache(seq uint64, forgetWrite bool) {
	b := m.StreamReplica().Blocks()
	if b == nil {
		return
	}
	number, _, _ := b.FirstAtOrAfter(seq) // the first block that ends at or after seq
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	block, last := b.byNumber(number)
	if block == nil || last {
		return
	}
	blockLock.of(block).Lock()
	defer blockLock.of(block).Unlock()
	if timer := *blockCacheTimer.of(block); timer != nil {
		*blockLoadedAt.of(block), *blockSearchedAt.of(block) = 0, 0
		if forgetWrite {
			*blockLastWrite.of(block) = 0
		}
		timer.Reset(0)
	}
}
