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

// falseTombstones finds the messages that have a tombstone, although they were never removed.
//
// A sync of nats-server up to 2.15.3 removes blocks that hold only outdated tombstones. If such a block follows the
// last message, the server records the last sequence in a new tombstone, even while that message lives. A start
// without a current index then deletes it. That tombstone has no time, unlike that of a removal.
type falseTombstones struct {
	last uint64 // the latest message so far; 0 once it is removed
	of   map[uint64]bool
}

// see takes all records of a stream in order.
func (f *falseTombstones) see(x raw) {
	switch seq := x.seq &^ tombstoneBit; {
	case x.seq&tombstoneBit == 0:
		f.last = x.seq // with erasedBit it matches no tombstone
	case x.ts != 0:
		delete(f.of, seq)
		if seq == f.last {
			f.last = 0
		}
	case seq == f.last && seq > 0:
		if f.of == nil {
			f.of = map[uint64]bool{}
		}
		f.of[seq] = true
	}
}

func (f *falseTombstones) match(x raw) bool {
	return x.seq&tombstoneBit != 0 && f.of[x.seq&^tombstoneBit]
}

// DropFalseTombstones keeps the next start from deleting messages that were never removed, and returns their
// sequences. The stream must be stopped. Unless index.db is current, it reads all blocks. It leaves damaged ones as
// they are.
func (s Stream) DropFalseTombstones(ctx context.Context) ([]uint64, error) {
	r := newRecovery(s, time.Time{})
	files, errFiles := r.files()
	index, err := r.readIndex()
	if err := errors.Join(errFiles, err); err != nil {
		return nil, err
	}
	r.addStubs(files)
	if index != nil {
		if r.current(index) { // the server then applies no tombstone
			return nil, nil
		}
	}
	r.blocks = nil
	var spoiled []blockFile
	var spoils bool
	r.visit = func(x raw) { spoils = spoils || r.undated.match(x) }
	for _, f := range files {
		spoils = false
		if err := errors.Join(ctx.Err(), r.readBlock(f)); err != nil {
			return nil, err
		}
		b := r.blocks[0]
		if spoils && !slices.ContainsFunc(b.damage, func(d Damage) bool { return d.Kind != Torn }) {
			spoiled = append(spoiled, f)
		}
		r.forget(b)
	}
	if len(spoiled) == 0 || len(r.undated.of) == 0 {
		return nil, nil
	}
	// Without the tombstone, an outdated index may pass for a current one.
	if err := os.Remove(filepath.Join(r.dir, indexFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, f := range slices.Backward(spoiled) { // only the first tombstone of a message shows that all are false
		if err := errors.Join(syncDir(r.dir), s.rewriteWithout(ctx, f, r.undated.match)); err != nil {
			return nil, err
		}
	}
	return slices.Sorted(maps.Keys(r.undated.of)), syncDir(r.dir)
}

// rewriteWithout drops records from a block. It removes a block that has no others.
func (s Stream) rewriteWithout(ctx context.Context, f blockFile, drop func(raw) bool) error {
	w := &writer{stream: s, dir: blockDir(s.Dir), index: f.index}
	err := s.records(ctx, []blockFile{f}, func(x raw) error {
		if drop(x) {
			return nil
		}
		return w.add(x)
	})
	if err := errors.Join(err, w.close()); err != nil {
		return err
	}
	if len(w.done) == 0 {
		return os.Remove(f.path) // the server removes its key
	}
	return s.installBlock(w.done[0])
}
