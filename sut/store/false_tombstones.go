package store

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// This file removes deletion records that nats-server wrote by mistake, before the server starts and acts on them.
//
// A stream is stored in blocks (message files), which consist of records. index.db is the server's summary of the
// blocks. If it is current, the server trusts it and reads no records.

// falseTombstones finds messages that have a tombstone (a deletion record) although they were never deleted.
//
// The periodic sync of nats-server up to 2.15.3 removes blocks that hold only outdated tombstones. If such a block
// follows the last message, the server records the stream's last sequence in a new tombstone, even if that message is
// live. A restart without a current index.db then deletes the message. Such a tombstone is recognizable because it has
// no timestamp, whereas the tombstone of a real deletion has one.
type falseTombstones struct {
	last uint64          // the sequence of the latest message so far; 0 once that message is deleted
	seqs map[uint64]bool // the messages that have only false tombstones
}

// observe processes one record. It must be called for all records of the stream, in order. A record's seq field holds
// the sequence and two flags: tombstoneBit marks a record that deletes the message with that sequence, and erasedBit
// marks a placeholder without content.
func (f *falseTombstones) observe(record rawRecord) {
	switch seq := record.seq &^ tombstoneBit; {
	case !record.isTombstone(): // a message
		f.last = record.seq // keeps any erasedBit, so that a placeholder matches no tombstone
	case record.ts != 0: // a real deletion
		delete(f.seqs, seq)
		if seq == f.last {
			f.last = 0
		}
	case seq == f.last && seq > 0: // no timestamp, and for the latest message: a false tombstone
		if f.seqs == nil {
			f.seqs = map[uint64]bool{}
		}
		f.seqs[seq] = true
	}
}

// match reports whether x is a false tombstone, judging by the records observed so far.
func (f *falseTombstones) match(x rawRecord) bool {
	return x.isTombstone() && f.seqs[x.seq&^tombstoneBit]
}

// DropFalseTombstones removes the tombstones that nats-server wrote for messages that were never deleted, and returns
// the sequences of those messages. Otherwise the next start would delete them. The stream must be stopped. Unless
// index.db is current, DropFalseTombstones reads all blocks. It leaves damaged blocks unchanged.
func (s Stream) DropFalseTombstones(ctx context.Context) ([]uint64, error) {
	// A recovery reads the files the way the server would at its start.
	r := newRecovery(s, time.Time{})
	files, errFiles := r.files()
	index, err := r.readIndex()
	if err := errors.Join(errFiles, err); err != nil {
		return nil, err
	}
	r.addUnreadBlocks(files)
	if index != nil && r.indexMatchesBlocks(index) { // with a current index, the server applies no tombstones
		return nil, nil
	}
	r.blocks = nil // they are added again as they are read
	affected, err := r.findFalseTombstones(ctx, files)
	if err != nil {
		return nil, err
	}
	if len(affected) == 0 || len(r.falseTombstones.seqs) == 0 {
		return nil, nil
	}
	// Without the tombstone, an outdated index may pass for a current one.
	if err := os.Remove(filepath.Join(r.dir, indexFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// Only a message's first tombstone shows that all of them are false. Go backwards, so that it is removed last and
	// an interrupted call can be run again.
	for _, f := range slices.Backward(affected) {
		// Sync first, so that the previous removal or rewrite is durable before this block changes.
		if err := errors.Join(syncDir(r.dir), s.rewriteWithout(ctx, f, r.falseTombstones.match)); err != nil {
			return nil, err
		}
	}
	return slices.Sorted(maps.Keys(r.falseTombstones.seqs)), syncDir(r.dir)
}

// findFalseTombstones reads all files, which fills r.falseTombstones. It returns the undamaged blocks that have a false
// tombstone.
func (r *recovery) findFalseTombstones(ctx context.Context, files []blockFile) (affected []blockFile, _ error) {
	var hasFalseTombstone bool
	// readBlock passes each record to r.falseTombstones.observe, and then to r.visit.
	r.visit = func(x rawRecord) { hasFalseTombstone = hasFalseTombstone || r.falseTombstones.match(x) }
	for _, f := range files {
		hasFalseTombstone = false
		if err := errors.Join(ctx.Err(), r.readBlock(f)); err != nil {
			return nil, err
		}
		b := r.blocks[0] // the block that was just read; forget removes it again
		// Torn is an incomplete last write, which a crash explains. Any other damage is left for a repair.
		damaged := slices.ContainsFunc(b.damage, func(d Damage) bool { return d.Kind != Torn })
		if hasFalseTombstone && !damaged {
			affected = append(affected, f)
		}
		r.forget(b)
	}
	return affected, nil
}

// rewriteWithout rewrites the block f without the records for which drop reports true. If no record remains, it
// removes the block.
func (s Stream) rewriteWithout(ctx context.Context, f blockFile, drop func(rawRecord) bool) error {
	w := &writer{stream: s, dir: blockDir(s.Dir), number: f.number}
	err := s.records(ctx, []blockFile{f}, func(x rawRecord) error {
		if drop(x) {
			return nil
		}
		return w.add(x)
	})
	if err := errors.Join(err, w.close()); err != nil {
		return err
	}
	if len(w.written) == 0 { // no block was written
		return os.Remove(f.path) // the server removes the block's encryption key file
	}
	return s.installBlock(w.written[0])
}
