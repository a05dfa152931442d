package replay

import (
	"errors"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// eagerUpTo is the number of messages up to which a stream records each eviction at once. A larger one would
// spend much of its disk on that, so it leaves its oldest messages to the mark.
const eagerUpTo = 10_000

// A recorder adds to a store's files what nats-server leaves out: tombstones for the messages that limits
// remove, the removals that empty a block (see emptied.go), and the mark. A nil recorder does nothing.
type recorder struct {
	store server.StreamStore
	end   *seam.Appender
	set   *workaround.Set

	sources *positions // may be nil

	mu        sync.Mutex
	mark      mark.Mark
	synced    uint64 // the first sequence in the mark, when this recorder last synced it
	emptied   *seam.EmptiedBlocks
	appended  bool        // since the start: the server will not cut the store back any more
	stored    uint64      // the last message of which the store has told
	seen      seam.Extent // after the last change
	unmarked  bool        // first messages were removed without tombstones
	evicted   bool        // first messages, since the mark was synced
	trimmed   bool        // first messages went by a lower limit or by max_age, since the mark was synced
	unflushed bool
	caughtUp  bool // see catchUp
	active    bool // since the last sweep
}

func newRecorder(store server.StreamStore, set *workaround.Set, warn func(error)) (_ *recorder, err error) {
	end := seam.OpenAppender(store)
	now := end.Extent()
	r := &recorder{store: store, end: end, set: set, mark: mark.Read(end.Dir()), stored: now.LastSeq, seen: now,
		emptied: end.EmptiedBlocks(), unmarked: true, caughtUp: now.Msgs == 0}
	if !r.records() {
		err = r.forget() // a mark that does not follow the store can become untrue
	}
	if set.On(workaround.SubjectSpin) {
		end.KeepSubjectsCurrent(store, func() { set.Count(workaround.SubjectSpin) })
	}
	if set.On(workaround.TombstoneDropped) {
		end.BeforePeriodicSync(func() { warn(r.beforePeriodicSync()) })
	}
	return r, err
}

// records reports whether the store gets tombstones and a mark.
func (r *recorder) records() bool { return r != nil && r.set.On(workaround.LimitForgotten) }

// changed takes the store's report that it has so many more messages. seq is 0 for several.
func (r *recorder) changed(msgs int64, seq uint64) (err error) {
	if r == nil || msgs == 0 {
		return nil
	}
	if msgs < 0 {
		r.sources.save(seq)
	}
	if seq == 0 && r.set.On(workaround.PurgedCounted) {
		if err := r.finishEmptying(); err != nil {
			return err
		}
	}
	if !r.records() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	before, room := r.seen, false
	if msgs > 0 {
		r.stored, r.appended = seq, true
	} else {
		room, err = r.removed(seq)
	}
	r.seen, r.active = r.end.Extent(), true
	stale := r.markIsStale(before, room)
	mustSync := msgs < 0 && r.markMustSync(before, seq, room)
	if err != nil || !stale && !mustSync {
		return err
	}
	return r.moveMark(mustSync)
}

// markMustSync reports whether a power failure after a removal could bring the stream's first messages back, unless
// the mark is synced. before is the store before the removal, and room is the result of [recorder.removed].
func (r *recorder) markMustSync(before seam.Extent, seq uint64, room bool) bool {
	afterFirst := seq == 0 || seq > r.seen.FirstSeq // the removal may concern a block other than the first
	switch {
	case room && r.evicted && afterFirst:
		// The server deletes or rewrites an old block at once. That can outlast the unsynced messages before it,
		// whose replay would then find room, and evict less.
		return true
	case room && r.trimmed:
		// A start applies a lower limit again, but would remove fewer messages now that there is room.
		return r.markLagsOnDisk()
	case afterFirst && blocksDiffer(before, r.seen):
		// The server deletes an emptied block even if it has tombstones for the start of the first block.
		return r.markLagsOnDisk()
	}
	return false
}

// markLagsOnDisk reports whether a power failure could leave a mark with an earlier first sequence. The server drops
// tombstones that are below the first sequence, although the first block may still have their messages. From then on
// only the mark keeps those messages away.
func (r *recorder) markLagsOnDisk() bool { return r.seen.FirstSeq > max(r.synced, 1) }

// beforePeriodicSync makes sure that no tombstone which the sync will drop is still needed.
func (r *recorder) beforePeriodicSync() error {
	if err := r.compactHeads(); err != nil || !r.records() {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.markLagsOnDisk() {
		return nil
	}
	return r.moveMark(true)
}

// markIsStale reports whether the mark must move after a change. room is the result of [recorder.removed].
func (r *recorder) markIsStale(before seam.Extent, room bool) bool {
	switch {
	case blocksDiffer(before, r.seen):
		return true
	case room && r.unmarked: // messages without tombstones could return
		return true
	}
	return r.seen.Last != r.mark.Block && r.vouches() // in this order, few messages take the store's lock
}

// removed reports whether a deletion or purge has made room, into which evicted messages could return.
func (r *recorder) removed(seq uint64) (room bool, err error) {
	now := r.end.Extent()
	evicted, skipped := r.explainLastSeq(now)
	r.evicted = r.evicted || evicted && seq < now.FirstSeq
	switch {
	case !evicted && (seq == 0 || r.emptiedBlock(seq, now)):
		if err := r.catchUp(); err != nil {
			return true, err
		}
		return true, r.recordEmptiedBlocks(seq, now)
	case skipped: // the skip has grown the last block, so its size does not show whether the server wrote a tombstone
		r.unflushed = true
		return true, errors.Join(r.tombstone(seq), r.catchUp())
	case seq == 0, !evicted && now.Size != r.seen.Size: // a limit took whole blocks, or the server wrote a tombstone
		return true, r.catchUp()
	case seq > now.FirstSeq || evicted && now.Msgs <= eagerUpTo:
		r.unflushed = true
		return false, r.tombstone(seq)
	}
	r.unmarked, r.trimmed = true, r.trimmed || !evicted
	return false, nil
}

// explainLastSeq tells why, at a removal, the store ends after the last message that it has reported. Either a new
// message is evicting older ones, because the store reports the evictions first. Or the store has skipped sequences,
// as an interest stream does for messages that no consumer wants; it never reports those.
func (r *recorder) explainLastSeq(now seam.Extent) (evicts, skipped bool) {
	if now.LastSeq <= r.stored {
		return false, false
	}
	if now.Msgs >= r.seen.Msgs { // a new message has made up for the removal; this saves the lookup
		return true, false
	}
	if _, err := r.store.SubjectForSeq(now.LastSeq); !seam.IsAbsent(err) {
		return true, false
	}
	r.stored = now.LastSeq
	return false, true
}

func (r *recorder) tombstone(seq uint64) error {
	r.set.Count(workaround.LimitForgotten)
	return r.end.Tombstone(seq)
}

// catchUp records the evictions from before this recorder, once. The server derives them from the limits at
// each start, which holds only until the stream gets room.
func (r *recorder) catchUp() error {
	if r.caughtUp {
		return nil
	}
	r.caughtUp = true
	var state server.StreamState
	if r.store.FastState(&state); state.NumDeleted == 0 || state.NumDeleted > eagerUpTo {
		return nil
	}
	for _, seq := range r.store.State().Deleted {
		if err := r.tombstone(seq); err != nil {
			return err
		}
	}
	return r.end.Flush()
}

// vouches reports whether the mark follows the last block.
func (r *recorder) vouches() bool { return r.appended && r.end.ReliesOnLog() }

// moveMark first syncs the blocks that the store has left behind.
func (r *recorder) moveMark(sync bool) error {
	if r.seen.Blocks == 0 {
		return nil
	}
	next := mark.Mark{Block: r.mark.Block, First: r.seen.FirstSeq}
	if r.vouches() {
		next.Block = r.seen.Last
	}
	if next.Block < r.mark.Block || next.Block > r.mark.Block && r.seen.Previous >= max(r.mark.Block, 1) {
		if err := r.sync(r.store); err != nil {
			return err
		}
	}
	r.unmarked, r.evicted, r.trimmed = false, r.evicted && !sync, r.trimmed && !sync
	return r.setMark(next, sync)
}

func (r *recorder) setMark(next mark.Mark, sync bool) error {
	if next == r.mark && !sync {
		return nil
	}
	if err := r.end.SyncDeferred(); err != nil { // an eviction must not outlast the message that caused it
		return err
	}
	if err := next.Write(r.end.Dir(), sync || next.Block < r.mark.Block || next.First < r.mark.First); err != nil {
		return err
	}
	r.mark = next
	if sync || next.First < r.synced {
		r.synced = next.First
	}
	return nil
}

// dropReturned removes the first messages that the server has found again in its blocks.
func (r *recorder) dropReturned() error {
	r.mu.Lock()
	first, now := r.mark.First, r.seen
	r.mu.Unlock()
	switch {
	case first > now.LastSeq+1: // the store has lost its end, and may use these sequences again
		return r.forget()
	case first > now.FirstSeq && now.Msgs > 0:
		r.set.Count(workaround.LimitForgotten)
		_, err := r.store.Compact(first)
		return err
	}
	return nil
}

// gapless reports whether no write is missing before the store's last one. With periodic syncs the log is no
// more reliable than the store, and the server goes by the store too.
func (r *recorder) gapless() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.end.ReliesOnLog() || r.end.Extent().Last <= r.mark.Block
}

// forget must precede a truncation, after which the numbers of blocks are used again.
func (r *recorder) forget() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.setMark(mark.Mark{}, false)
}

func (r *recorder) flush() error {
	if !r.records() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := errors.Join(r.catchUp(), r.end.Flush()); err != nil {
		return err
	}
	r.seen, r.unflushed = r.end.Extent(), false
	return r.moveMark(true)
}

// flushEnds is flush, after which the stream's first and last sequence need no removed record of an earlier block.
func (r *recorder) flushEnds() error {
	if now := r.end.Extent(); now.Begins > now.LastSeq {
		last, err := load(r.store, now.LastSeq)
		if last == nil && err == nil {
			r.mu.Lock()
			err = r.end.Tombstone(now.LastSeq)
			r.seen = r.end.Extent()
			r.mu.Unlock()
		}
		if err != nil {
			return err
		}
	}
	return r.flush()
}

// sync is the store's FlushAllPending, without the loss of tombstones. It also takes a store in memory.
func (r *recorder) sync(store server.StreamStore) error {
	if r != nil && r.set.On(workaround.TombstoneDropped) && r.end.ReliesOnLog() { // else it only flushes
		if err := r.compactHeads(); err != nil {
			return err
		}
	}
	return store.FlushAllPending()
}

func (r *recorder) compactHeads() error {
	compacted, err := r.end.CompactHeads()
	r.set.CountIf(compacted, workaround.TombstoneDropped)
	return err
}

// flushIfIdle writes the tombstones that no message has followed. They keep a block's cache in memory.
func (r *recorder) flushIfIdle() {
	if r == nil {
		return
	}
	if !r.mu.TryLock() {
		return
	}
	defer r.mu.Unlock()
	r.sources.save(0) // a snapshot may have brought them
	if r.unflushed && !r.active {
		r.unflushed = r.end.Flush() != nil // the store keeps the error, and reports it
	}
	if r.records() && r.unmarked && r.seen.FirstSeq > r.mark.First && r.seen.FirstSeq > 1 {
		_ = r.moveMark(false) // or a start takes what has expired for lost, and asks the other replicas
	}
	r.active = false
}
