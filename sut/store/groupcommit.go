package store

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/internal/mark"
)

// This file recovers a stream from a crash during a group commit, in which membershipd appends several messages and
// then syncs them with one fsync.
//
// Until that fsync returns, the disk may store the group's sectors in any order. A power failure can therefore leave
// zeros followed by intact records, which looks like corruption. No client has seen these messages, so the block can
// be truncated at the zeros. To avoid discarding acked messages after real corruption, the gap must lie beyond the
// synced position in [mark.GroupCommitFile], look like unwritten sectors (see isTornGroupCommit), and precede no
// message that index.db or the [mark.End] covers.
//
// A recovery (recover.go) reads a stream's blocks (message files) the way the server would. For each block it lists
// the intact messages and the damage. index.db is the server's summary of the blocks.

// RecoverGroup removes the remains of an interrupted group commit from a stopped stream. No client has seen those
// messages. It truncates the last block where sectors of the group are missing, and returns the number of bytes
// removed. It also rewinds consumers that have recorded deliveries of messages which the stream lacks. Any other
// damage is left for [Stream.Audit].
func (s Stream) RecoverGroup() (cut int64, _ error) {
	// Without a GroupCommitFile, no group commit was in progress.
	synced, err := mark.ReadGroupCommitPos(s.Dir)
	if errors.Is(err, fs.ErrNotExist) || s.Err != nil {
		return 0, nil //nolint:nilerr // the audit reports damaged metadata
	}
	// Release 0.6.0 left the file empty, which gives the zero position. Only the look of the gap and index.db then
	// protect acked messages. Later releases sync a position before the first group, so if an EndFile shows that such a
	// release has run, an empty file counts as damaged.
	_, errEnd := os.Stat(mark.EndFile(s.Dir))
	emptied := synced == mark.Position{} && errEnd == nil
	if err != nil || emptied {
		// The file is unreadable or damaged, so any message may have been acked. Treating the whole stream as synced
		// leaves a gap to the audit, whereas returning the error would keep the node and its other streams from starting.
		synced = mark.Position{Block: math.MaxUint32, Offset: math.MaxInt64}
	}
	cut, err = s.undoGroupCommit(synced)
	if err != nil {
		return 0, fmt.Errorf("recover the last group commit of %s: %w", s.Target(), err)
	}
	return cut, os.Remove(mark.GroupCommitFile(s.Dir))
}

// undoGroupCommit implements RecoverGroup. Everything before synced is known to be on disk.
func (s Stream) undoGroupCommit(synced mark.Position) (cut int64, _ error) {
	tail, err := s.readTail()
	if err != nil {
		return 0, err
	}
	if cut, err = cutTornGroup(tail, synced); err != nil {
		return 0, err
	}
	if cut > 0 {
		if tail, err = s.readTail(); err != nil {
			return 0, err
		}
	}
	return cut, s.rewindConsumers(tail)
}

// cutTornGroup truncates the last block at the first gap that an interrupted group commit explains, and returns the
// number of bytes removed. Intact records after the gap are dropped too, because they may evict an older message to
// make room for one that was lost in the gap.
func cutTornGroup(tail *recovery, synced mark.Position) (cut int64, _ error) {
	if len(tail.blocks) == 0 {
		return 0, nil
	}
	b := tail.blocks[0] // the last block; readTail reads backwards
	torn := slices.IndexFunc(b.damage, func(d Damage) bool {
		wasSynced := mark.Position{Block: d.Block, Offset: d.Offset}.Before(synced)
		return d.tornGroupCommit && !wasSynced
	})
	if torn < 0 {
		return 0, nil
	}
	gapOffset := b.damage[torn].Offset
	index, err := tail.readIndex()
	if err != nil {
		return 0, err
	}
	// index.db and the End are written after the sync. If they cover a later message, the gap is damage to synced data.
	syncedSeq := mark.ReadEnd(tail.stream.Dir).Seq
	if index != nil {
		syncedSeq = max(syncedSeq, index.last)
	}
	if slices.ContainsFunc(b.refs, func(r messageRef) bool { return int64(r.off) > gapOffset && r.seq <= syncedSeq }) {
		return 0, nil
	}
	f, err := os.OpenFile(b.path, os.O_WRONLY, 0)
	if err != nil {
		return 0, err
	}
	return b.fileSize - gapOffset, errors.Join(f.Truncate(gapOffset), f.Sync(), f.Close())
}

// readTail reads the stream's blocks from the last one backwards, until it has read a block with a message.
func (s Stream) readTail() (*recovery, error) {
	r := newRecovery(s, time.Now())
	files, err := r.files()
	for _, f := range slices.Backward(files) {
		if err != nil || r.lastSeqRead() > 0 {
			break
		}
		err = r.readBlock(f)
	}
	return r, err
}

// rewindConsumers rewinds each consumer whose delivered sequence is beyond the stream's end, and whose ack floor is
// not. If this were left to the server, it would reset the consumer to its last pending message, and so forget all
// later acks.
func (s Stream) rewindConsumers(tail *recovery) error {
	// The stream ends at its newest message, or at a later message that has a tombstone (a deletion record).
	last := tail.lastSeqRead()
	for _, b := range tail.blocks {
		last = max(last, b.maxTombstoneSeq)
	}
	consumers, err := s.Consumers()
	for _, c := range consumers {
		// An edit would give a damaged state a valid checksum, and so hide the damage from the audit.
		if c.AckFloor <= last && last < c.Delivered && !s.hasDamagedPlainState(c.Name) {
			err = errors.Join(err, s.editConsumer(c.Name, func(state *consumerState) { state.rewind(last) }))
		}
	}
	return err
}
