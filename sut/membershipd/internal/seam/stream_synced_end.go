package seam

import "github.com/unibus/unibus/sut/internal/mark"

// SyncedEnd returns the last block and the last sequence of a stream that has file storage and no Raft log. It returns
// false unless that sequence is known to be on disk, in that block.
func (m Machine) SyncedEnd() (mark.End, bool) {
	// A group commit and an atomic batch store messages before they sync them. Each holds one of these locks throughout.
	m.WriteLock().RLock()
	defer m.WriteLock().RUnlock()
	m.IsolationLock().RLock()
	defer m.IsolationLock().RUnlock()
	a := AppenderOf(m.Store())
	x := a.Extent()
	// Look for a write error after reading the extent, which may include the write that failed.
	filesLock.of(a.store).RLock()
	defer filesLock.of(a.store).RUnlock()
	synced := filesSyncAlways.of(a.store).Load() && *filesWriteErr.of(a.store) == nil
	lastBlockHasMessages := x.Blocks > 0 && x.LastBlockFirstSeq > 0 && x.LastBlockFirstSeq <= x.LastSeq
	return mark.End{Block: x.Last, Seq: x.LastSeq}, synced && lastBlockHasMessages
}
