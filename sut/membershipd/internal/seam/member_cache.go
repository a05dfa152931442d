package seam

// DoneReading lets the server drop what it has cached for reads of the block with this sequence. It would keep the
// block's subjects for two minutes, so a pass over a bucket would hold all keys a second time.
func (m Member) DoneReading(seq uint64) {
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
		timer.Reset(0)
	}
}
