package seam

// DoneReading lets the server drop what it has cached for reads of the block with this sequence. It would keep the
// block's subjects for two minutes, so a pass over a bucket would hold all keys a second time.
func (m Member) DoneReading(seq uint64) { m.expireCache(seq, false) }

// DoneReadingNew is DoneReading for a block that was just written, whose cache the server would keep for ten seconds
// after that write. It forgets the time of the write, as the server does for a full block that nobody has read.
func (m Member) DoneReadingNew(seq uint64) { m.expireCache(seq, true) }

func (m Member) expireCache(seq uint64, forgetWrite bool) {
	b := m.Machine().Blocks()
	if b == nil {
		return
	}
	number, _, _ := b.Reaching(seq)
	filesLock.of(b.store).RLock()
	defer filesLock.of(b.store).RUnlock()
	block, last := b.numbered(number)
	if block == nil || last {
		return
	}
	blockLock.of(block).Lock()
	defer blockLock.of(block).Unlock()
	if timer := *blockCacheTimer.of(block); timer != nil {
		*blockLoadedAt.of(block), *blockSearchedAt.of(block) = 0, 0
		if forgetWrite {
			*blockAppended.of(block) = 0
		}
		timer.Reset(0)
	}
}
