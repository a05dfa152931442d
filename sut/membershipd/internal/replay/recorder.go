package replay

import (
	"errors"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file makes removals survive a crash.
//
// nats-server writes no tombstone when a limit evicts a message. It applies the limits again at startup
// instead, which gives the same result only while the stream stays full. For example, with max_msgs 3, message
// 4 evicts message 1. A client then deletes message 3. After a crash the blocks hold 1, 2 and 4, which fit the
// limit, so message 1 is back.
//
// The recorder prevents this with extra tombstones, and with the mark (see [mark.Mark]), which hides all
// messages below a sequence. Syncing the mark is expensive, so the recorder does it only when a power failure
// could otherwise bring messages back; see [recorder.markMustSync].
//
// A file store keeps its messages in files called blocks, and appends only to the last one. A tombstone is a record
// in a block that marks an earlier message as removed. The mark is a small file next to the blocks with two fields:
// FirstSeq, the stream's first sequence, and Block, before which all blocks are synced.
//
// The stream's first sequence is thus kept in three places. In this example, the mark hides the messages below 100
// after a crash, but possibly only the messages below 50 after a power failure:
//
//	extent.FirstSeq   120   the store, in memory
//	mark.FirstSeq     100   the mark as last written
//	syncedFirstSeq     50   the mark as last synced
//
// Package seam gives access to the store's private state. A store "relies on its Raft log" if only the log, and not
// the store, is synced on every write. Each workaround is a switch and a counter for one fix of nats-server's
// behaviour; the fix described here is RecordRemovals.

// severalMessages is the sequence with which the store reports the removal of more than one message, as by a purge.
const severalMessages = 0

// Values for the sync argument of updateMark and writeMark.
const (
	withSync    = true
	withoutSync = false
)

// maxEagerTombstones is the largest stream, in messages, that gets a tombstone for each eviction of its oldest
// message. A larger stream would spend much of its disk space on them, and relies on the mark instead. The
// constant also limits how many tombstones backfillTombstones writes.
const maxEagerTombstones = 10_000

// A recorder adds to a file store what nats-server leaves out: tombstones for messages that limits remove, the
// removals that empty a block (see emptied.go), and the mark.
//
// A memory store has a nil recorder, on which only enabled, onStoreUpdate, flush, syncStore and flushIfIdle may
// be called.
type recorder struct {
	store       server.StreamStore
	appender    *seam.Appender // writes tombstones to the store's last block
	workarounds *workaround.Set

	sources *sourcePositions // saves how far each source was copied; nil if that workaround is off

	mu   sync.Mutex // guards the fields below
	mark mark.Mark  // as last written, but not necessarily synced

	// syncedFirstSeq is the first sequence that the mark is known to state even after a power failure. It is 0
	// until this recorder syncs the mark. It shows whether the synced mark is behind the store, but not why.
	// Being behind is often harmless, as after acks in a work queue, which leave tombstones. evictedSinceSync
	// and trimmedSinceSync record the two causes after which a deletion can require a sync.
	syncedFirstSeq uint64

	emptiedBlocks    *seam.EmptiedBlocks
	storedSinceStart bool        // a message was stored since startup, so the server will no longer truncate the store
	lastReportedSeq  uint64      // the last sequence that the store has reported as stored, or is known to have skipped
	extent           seam.Extent // the store's sequence range and blocks after the latest update

	// removedSinceMarkWrite is set when the oldest messages may have been removed without tombstones. Any write of
	// the mark clears it, synced or not.
	removedSinceMarkWrite bool
	// evictedSinceSync is set when a new message evicts the oldest message, with or without a tombstone. Such
	// an eviction can be undone if a power failure loses the new message. A sync of the mark clears the flag.
	evictedSinceSync bool
	// trimmedSinceSync is set when the oldest message is removed with neither a new message nor a tombstone, by
	// a lowered limit or by max_age. A sync of the mark clears the flag.
	trimmedSinceSync bool

	tombstonesUnflushed bool // tombstones may be waiting in the last block's cache
	backfilled          bool // backfillTombstones has succeeded, or is not needed
	recentlyUpdated     bool // the store was updated since the last call of flushIfIdle
}

func newRecorder(store server.StreamStore, workarounds *workaround.Set, warn func(error)) (_ *recorder, err error) {
	appender := seam.AppenderOf(store)
	extent := appender.Extent()
	r := &recorder{store: store, appender: appender, workarounds: workarounds, mark: mark.Read(appender.Dir()),
		lastReportedSeq: extent.LastSeq, extent: extent, emptiedBlocks: appender.EmptiedBlocks(),
		removedSinceMarkWrite: true, backfilled: extent.Msgs == 0}
	if !r.enabled() {
		err = r.clearMark() // a mark that is no longer updated could become false
	}
	// Without this, max_msgs_per_subject can make the server try forever to evict a message that is already gone.
	if workarounds.On(workaround.SubjectLimitLoop) {
		appender.KeepSubjectsCurrent(store, func() { workarounds.Count(workaround.SubjectLimitLoop) })
	}
	if workarounds.On(workaround.CompactBlockHeads) {
		appender.BeforePeriodicSync(func() { warn(r.beforePeriodicSync()) })
	}
	return r, err
}

// enabled reports whether the recorder writes tombstones and the mark.
func (r *recorder) enabled() bool { return r != nil && r.workarounds.On(workaround.RecordRemovals) }

// onStoreUpdate is the store's update callback. msgDelta is the change in the number of messages. seq is the
// message that was stored or removed, or severalMessages.
func (r *recorder) onStoreUpdate(msgDelta int64, seq uint64) error {
	if r == nil || msgDelta == 0 {
		return nil
	}
	if msgDelta < 0 {
		// The server derives a source's position from stored messages, so save the positions when a message goes.
		r.sources.onRemoval(seq, r.isEvicting)
	}
	// After a purge that empties the stream, the purged messages could reappear when the last block is read again.
	if seq == severalMessages && r.workarounds.On(workaround.FinishFullPurge) {
		if err := r.finishFullPurge(); err != nil {
			return err
		}
	}
	if !r.enabled() {
		return nil
	}
	return r.recordUpdate(msgDelta, seq)
}

// isEvicting reports, during a removal, whether a new message is the cause. See explainLastSeq.
func (r *recorder) isEvicting() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	lastSeq := r.appender.Extent().LastSeq
	if !r.enabled() || lastSeq <= r.lastReportedSeq {
		return false
	}
	_, err := r.store.SubjectForSeq(lastSeq)
	return !seam.IsAbsent(err)
}

// recordUpdate writes the tombstones and the mark that an update of the store calls for. The arguments are as for
// onStoreUpdate.
func (r *recorder) recordUpdate(msgDelta int64, seq uint64) (err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.extent
	madeRoom := false
	if msgDelta > 0 {
		r.lastReportedSeq = seq
		r.storedSinceStart = true
	} else {
		madeRoom, err = r.recordRemoval(seq)
	}
	r.extent = r.appender.Extent()
	r.recentlyUpdated = true
	mustWrite := r.markMustBeWritten(before, madeRoom)
	mustSync := msgDelta < 0 && r.markMustSync(before, seq, madeRoom)
	if err != nil {
		return err
	}
	if !mustWrite && !mustSync {
		return nil
	}
	return r.updateMark(mustSync)
}

// markMustSync reports whether a power failure after a removal could bring the stream's oldest messages back,
// unless the mark is synced. before is the extent before the removal, and madeRoom is the result of
// [recorder.recordRemoval].
func (r *recorder) markMustSync(before seam.Extent, seq uint64, madeRoom bool) bool {
	mayHitLaterBlock := seq == severalMessages || seq > r.extent.FirstSeq // a block other than the first
	switch {
	case madeRoom && r.evictedSinceSync && mayHitLaterBlock:
		// The server deletes or rewrites an old block immediately, so this removal can survive a power failure
		// that loses earlier, unsynced messages. Replaying those messages would then find room and evict less.
		return true
	case madeRoom && r.trimmedSinceSync:
		// A restart applies the lowered limit again, but would remove fewer messages now that there is room.
		return r.syncedMarkIsBehind()
	case mayHitLaterBlock && blocksDiffer(before, r.extent):
		// The server deletes an emptied block even if it has tombstones for the start of the first block.
		return r.syncedMarkIsBehind()
	}
	return false
}

// syncedMarkIsBehind reports whether a power failure could leave a mark with an earlier first sequence than the
// store's. This matters because the server drops tombstones below the first sequence even if the first block
// still has their messages. From then on, only the mark hides those messages. A stream that still starts at 1 has
// nothing to hide.
func (r *recorder) syncedMarkIsBehind() bool { return r.extent.FirstSeq > max(r.syncedFirstSeq, 1) }

// beforePeriodicSync runs before the store's periodic sync, which compacts blocks and drops tombstones. It
// makes sure that none of those tombstones is still needed.
func (r *recorder) beforePeriodicSync() error {
	if err := r.compactBlockHeads(); err != nil || !r.enabled() {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.syncedMarkIsBehind() {
		return nil
	}
	return r.updateMark(withSync)
}

// markMustBeWritten reports whether the mark must be written after an update, with or without a sync. The arguments
// are as for markMustSync.
func (r *recorder) markMustBeWritten(before seam.Extent, madeRoom bool) bool {
	switch {
	case blocksDiffer(before, r.extent):
		return true
	case madeRoom && r.removedSinceMarkWrite: // messages without tombstones could return
		return true
	}
	lastBlock := r.extent.Last
	return lastBlock != r.mark.Block && r.tracksSyncedBlocks() // tested last because it takes the store's lock
}

// recordRemoval works out why the store removed a message, which the callback does not say, and writes the
// tombstones that the server left out. seq may be severalMessages. madeRoom reports whether the removal was a
// deletion or a purge, which frees room that evicted messages could fill again after a crash.
func (r *recorder) recordRemoval(seq uint64) (madeRoom bool, err error) {
	after := r.appender.Extent()
	isEviction, skipped := r.explainLastSeq(after)
	if isEviction && seq < after.FirstSeq {
		r.evictedSinceSync = true
	}
	lastBlockGrew := after.Size != r.extent.Size
	isInterior := seq > after.FirstSeq
	switch {
	// A purge or a deletion may have emptied a block, in which case the server writes no tombstone.
	case !isEviction && (seq == severalMessages || r.mayHaveEmptiedBlock(seq, after)):
		if err := r.backfillTombstones(); err != nil {
			return true, err
		}
		return true, r.recordEmptiedBlocks(seq, after)
	// Skipping sequences has grown the last block, so the block's size does not show whether the server wrote a
	// tombstone.
	case skipped:
		r.tombstonesUnflushed = true
		return true, errors.Join(r.writeTombstone(seq), r.backfillTombstones())
	// A limit removed whole blocks, or the last block has grown because the server wrote the tombstone itself.
	case seq == severalMessages, !isEviction && lastBlockGrew:
		return true, r.backfillTombstones()
	// The mark cannot hide a message in the middle of the stream. Small streams get a tombstone for every
	// eviction.
	case isInterior, isEviction && after.Msgs <= maxEagerTombstones:
		r.tombstonesUnflushed = true
		return false, r.writeTombstone(seq)
	}
	// The oldest message was removed without a tombstone, so the mark will have to hide it.
	r.removedSinceMarkWrite = true
	r.trimmedSinceSync = r.trimmedSinceSync || !isEviction
	return false, nil
}

// explainLastSeq determines, during a removal, why the store's last sequence is higher than the last one that
// the store has reported. Either a new message is evicting older messages, since the store reports evictions
// before the new message, or the store has skipped sequences, which it never reports. An interest stream skips
// messages that no consumer wants. Both results are false if the last sequence is not higher.
func (r *recorder) explainLastSeq(after seam.Extent) (isEviction, skipped bool) {
	if after.LastSeq <= r.lastReportedSeq {
		return false, false
	}
	if after.Msgs >= r.extent.Msgs { // a new message has made up for the removal; this saves the lookup
		return true, false
	}
	if _, err := r.store.SubjectForSeq(after.LastSeq); !seam.IsAbsent(err) {
		return true, false
	}
	r.lastReportedSeq = after.LastSeq
	return false, true
}

func (r *recorder) writeTombstone(seq uint64) error {
	r.workarounds.Count(workaround.RecordRemovals)
	return r.appender.WriteTombstone(seq)
}

// backfillTombstones writes tombstones, once, for the gaps in the stream, which may stem from evictions before
// this recorder existed. The server derives those evictions from the limits at every startup, but that works
// only until a deletion makes room.
//
// The backfill blocks the deletion that triggers it, so it is postponed while the stream has more than
// maxEagerTombstones gaps. Until it has succeeded, a crash after a deletion can undo such an eviction.
func (r *recorder) backfillTombstones() error {
	if r.backfilled {
		return nil
	}
	var state server.StreamState
	r.store.FastState(&state)
	if state.NumDeleted == 0 {
		r.backfilled = true
		return nil
	}
	if state.NumDeleted > maxEagerTombstones {
		return nil
	}
	for _, seq := range r.store.State().Deleted {
		if err := r.writeTombstone(seq); err != nil {
			return err
		}
	}
	err := r.appender.Flush()
	r.backfilled = err == nil
	return err
}

// tracksSyncedBlocks reports whether the mark's Block should follow the store's last block. That is useful only
// for a store that relies on a Raft log, and safe only once the server will no longer truncate the store.
func (r *recorder) tracksSyncedBlocks() bool { return r.storedSinceStart && r.appender.ReliesOnLog() }

// updateMark brings the mark up to date with r.extent, and syncs it if sync is set. The mark claims that all
// blocks before its Block are synced, so updateMark syncs the store before it extends that claim. r.mu must be
// held.
func (r *recorder) updateMark(sync bool) error {
	if r.extent.Blocks == 0 {
		return nil
	}
	next := mark.Mark{Block: r.mark.Block, FirstSeq: r.extent.FirstSeq}
	if r.tracksSyncedBlocks() {
		next.Block = r.extent.Last
	}
	// Moving Block forwards needs a sync only if it passes a block that the old mark did not cover.
	secondLastBlock := r.extent.PreviousBlock
	claimsMoreBlocks := next.Block > r.mark.Block && secondLastBlock >= max(r.mark.Block, 1)
	if next.Block < r.mark.Block || claimsMoreBlocks {
		if err := r.syncStore(r.store); err != nil {
			return err
		}
	}
	if err := r.writeMark(next, sync); err != nil {
		return err // the flags stay set, so that the next deletion retries
	}
	r.removedSinceMarkWrite = false
	if sync {
		r.evictedSinceSync = false
		r.trimmedSinceSync = false
	}
	return nil
}

// writeMark writes the mark's file. A mark that moves backwards is always synced: losing a step forwards leaves
// a mark that is still true, but losing a step backwards does not. r.mu must be held.
func (r *recorder) writeMark(next mark.Mark, sync bool) error {
	if next == r.mark && !sync {
		return nil
	}
	// A group commit defers the sync of several messages. An eviction must not become durable before the message that
	// caused it.
	if err := r.appender.SyncDeferred(); err != nil {
		return err
	}
	movesBack := next.Block < r.mark.Block || next.FirstSeq < r.mark.FirstSeq
	if err := next.Write(r.appender.Dir(), sync || movesBack); err != nil {
		return err
	}
	r.mark = next
	if sync || next.FirstSeq < r.syncedFirstSeq {
		r.syncedFirstSeq = next.FirstSeq
	}
	return nil
}

// removeResurrected removes the messages below the mark's first sequence that the server found in its blocks at
// startup.
func (r *recorder) removeResurrected() error {
	r.mu.Lock()
	markedFirstSeq := r.mark.FirstSeq
	extent := r.extent
	r.mu.Unlock()
	switch {
	case markedFirstSeq > extent.LastSeq+1: // the store lost its newest messages, and may reuse their sequences
		return r.clearMark()
	case markedFirstSeq > extent.FirstSeq && extent.Msgs > 0:
		r.workarounds.Count(workaround.RecordRemovals)
		_, err := r.store.Compact(markedFirstSeq)
		return err
	}
	return nil
}

// isGapless reports whether the store can be trusted to have every write before its last one, because all blocks
// but the last are synced. It is also true for a store that does not rely on its Raft log: with periodic syncs
// the log is no more reliable than the store, and the server trusts the store too.
func (r *recorder) isGapless() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.appender.ReliesOnLog() || r.appender.Extent().Last <= r.mark.Block
}

// clearMark resets the mark so that it claims nothing. It must be called before the store is truncated, because
// block numbers are reused afterwards.
func (r *recorder) clearMark() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.writeMark(mark.Mark{}, withoutSync) // writeMark syncs anyway if the mark moves backwards
}

// flush writes all pending tombstones and syncs an up-to-date mark.
func (r *recorder) flush() error {
	if !r.enabled() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := errors.Join(r.backfillTombstones(), r.appender.Flush()); err != nil {
		return err
	}
	r.extent = r.appender.Extent()
	r.tombstonesUnflushed = false
	return r.updateMark(withSync)
}

// flushBounds is like flush, but also makes sure that the stream's last sequence can be recovered from the last
// block. Afterwards neither the first nor the last sequence depends on a removed record in an earlier block, so a
// cleanup (cleanup.go) may drop such records.
func (r *recorder) flushBounds() error {
	// If the last block has no message yet and the stream's last message is removed, record that message's sequence in
	// a tombstone.
	if extent := r.appender.Extent(); extent.LastBlockFirstSeq > extent.LastSeq {
		last, err := loadMsg(r.store, extent.LastSeq)
		if last == nil && err == nil {
			r.mu.Lock()
			err = r.appender.WriteTombstone(extent.LastSeq)
			r.extent = r.appender.Extent()
			r.mu.Unlock()
		}
		if err != nil {
			return err
		}
	}
	return r.flush()
}

// syncStore calls the store's FlushAllPending without losing tombstones that are still needed. The store is a
// parameter because r is nil for a memory store.
func (r *recorder) syncStore(store server.StreamStore) error {
	// FlushAllPending compacts blocks only in a store that relies on a Raft log. Otherwise it just flushes.
	if r != nil && r.workarounds.On(workaround.CompactBlockHeads) && r.appender.ReliesOnLog() {
		if err := r.compactBlockHeads(); err != nil {
			return err
		}
	}
	return store.FlushAllPending()
}

// compactBlockHeads rewrites the blocks that begin with the record of a removed message. The server's next
// compaction could drop that message's tombstone, and a crash would then bring the message back.
func (r *recorder) compactBlockHeads() error {
	compacted, err := r.appender.CompactHeads()
	r.workarounds.CountIf(compacted, workaround.CompactBlockHeads)
	return err
}

// flushIfIdle is called every sweepInterval. It flushes tombstones that no later message has flushed, because they
// keep a block's cache in memory, and updates the source positions and the mark. It does nothing while the
// recorder is busy.
func (r *recorder) flushIfIdle() {
	if r == nil {
		return
	}
	if !r.mu.TryLock() {
		return
	}
	defer r.mu.Unlock()
	r.sources.save(anySeq) // a Raft snapshot may have changed the positions
	if r.sources.needsSync() {
		r.sources.sync()
	}
	if r.tombstonesUnflushed && !r.recentlyUpdated {
		r.tombstonesUnflushed = r.appender.Flush() != nil // the store keeps the error, and reports it
	}
	writtenMarkIsBehind := r.extent.FirstSeq > r.mark.FirstSeq && r.extent.FirstSeq > 1
	if r.enabled() && r.removedSinceMarkWrite && writtenMarkIsBehind {
		// Otherwise a restart would consider the expired messages lost, and ask the other replicas for them.
		_ = r.updateMark(withoutSync)
	}
	r.recentlyUpdated = false
}
