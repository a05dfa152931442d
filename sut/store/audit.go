package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Audited is the result of an audit.
type Audited struct {
	Bytes   int64    // read
	Damaged []Damage // damage that a crash cannot explain, in order of block and offset
	Holes   []Hole   // in which messages may be missing
	First   uint64   // the lowest sequence of a message, deleted or not; 0 for none
	Last    uint64   // the highest sequence
	// SyncedLast is the sequence up to which the stream was synced, if [Stream.CheckSyncedEnd] finds it beyond Last.
	SyncedLast uint64
	// IndexAhead means that a crash has taken messages which index.db still counts.
	IndexAhead bool
	// FalseTombstones means that the stream needs [Stream.DropFalseTombstones].
	FalseTombstones bool
}

// Emptied reports whether nothing is left of the messages up to a sequence, not even a damaged record.
func (a Audited) Emptied(upTo uint64) bool {
	unwritten := len(a.Damaged) > 0 && (a.Damaged[0].zeros || a.Damaged[0].Kind == EmptyBlock)
	return (a.First == 0 || a.First > upTo) && (len(a.Holes) == 0 || unwritten)
}

// OnlyEndDamaged reports whether all damage follows the last readable record.
func (a Audited) OnlyEndDamaged() bool {
	return len(a.Holes) == 1 && a.Holes[0].Before == 0 && !slices.ContainsFunc(a.Damaged, func(d Damage) bool {
		// A message after a bad record closes the hole. Last is then higher only because of a tombstone.
		return !d.Last || d.Kind != Checksum && a.Holes[0].After != a.Last
	})
}

// TornWrite reports whether the only damage is a last record of which some sectors never reached the disk. A
// power failure leaves that of a write that was not synced yet.
func (a Audited) TornWrite() bool {
	return len(a.Damaged) == 1 && a.Damaged[0].Last && a.Damaged[0].unwritten
}

// Audit verifies the checksum of every record of a stopped stream or Raft log. It compares each
// block with a current index.db, and verifies a log's snapshots. It keeps one block in memory at a
// time. Damage is no error; the errors are ErrEncrypted, those of the file system and that of ctx.
//
// It cannot detect that a block lost its last records if index.db is not current, as after SIGKILL; see
// [Stream.CheckSyncedEnd].
// Of the metadata of a Raft log it reads only the key file: nats-server uses no more.
func (s Stream) Audit(ctx context.Context) (Audited, error) { return s.AuditExcept(ctx, nil) }

// AuditExcept is Audit without the blocks for which skip returns true. It asks only if index.db is
// current, and never for the last block. If it skips any, the holes that it finds are not exact.
func (s Stream) AuditExcept(ctx context.Context, skip func(Block) bool) (Audited, error) {
	out := Audited{}
	switch {
	case errors.Is(s.Err, ErrMeta) && s.metaKey().damaged():
		out.Damaged = []Damage{{Kind: Metadata, Why: s.Err.Error()}}
	case errors.Is(s.Err, ErrMeta) && !s.isLog():
		if _, err := os.Stat(filepath.Join(s.Dir, metaFile)); !errors.Is(err, os.ErrNotExist) { // else the server writes it
			out.Damaged = []Damage{{Kind: Metadata, Why: s.Err.Error()}}
		}
	case s.Err != nil && !errors.Is(s.Err, ErrMeta):
		return out, s.Err
	}
	out.Damaged = slices.Concat(out.Damaged, s.consumerDamage(), s.stateDamage())
	if err := newRecovery(s, time.Now()).auditBlocks(ctx, skip, &out); err != nil {
		return out, fmt.Errorf("audit %s: %w", s.Target(), err)
	}
	if err := s.auditSnapshots(ctx, &out); err != nil {
		return out, fmt.Errorf("audit %s: %w", s.Target(), err)
	}
	return out, nil
}

// isLog reports whether this is a Raft log.
func (s Stream) isLog() bool { return filepath.Base(filepath.Dir(s.Dir)) == raftDir }

func (r *recovery) auditBlocks(ctx context.Context, skip func(Block) bool, out *Audited) error {
	files, err := r.files()
	if err != nil {
		return err
	}
	x, err := r.readIndex()
	if err != nil {
		return err
	}
	r.damage = nil // a damaged index.db loses no message: the server makes a new one
	r.addUnreadBlocks(files)
	var known map[uint32]indexBlock // from a current index.db; nil for none
	if x != nil && r.indexMatchesBlocks(x) {
		known = x.byNumber()
	}
	stubs, missing := r.blocks, r.damage
	r.blocks = nil
	var found holes
	for i, f := range files {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("read blocks: %w", err)
		}
		if x := known[f.number]; i < len(files)-1 && r.skipped(f, x, skip) {
			out.First, found.last = cmp.Or(out.First, x.first), max(found.last, x.last)
			continue
		}
		if err := r.readBlock(f); err != nil {
			return err
		}
		b := r.blocks[0]
		out.Bytes += b.fileSize
		if out.First == 0 && len(b.refs) > 0 {
			out.First = b.refs[0].seq
		}
		for len(missing) > 0 && missing[0].Block < b.number {
			found.damage(missing[0])
			missing = missing[1:]
		}
		switch x, ok := known[f.number]; {
		case ok:
			b.useIndex(x)
		case known != nil:
			b.damage = nil // nats-server ignores blocks that are not in a current index
		case i != len(files)-1 && b.fileSize == 0 && len(b.damage) == 0:
			b.damage = append(b.damage, Damage{Block: b.number, Kind: EmptyBlock, Why: "the block's file is empty"})
		}
		stubs[i].damage = b.damage
		found.block(b, i == len(files)-1)
		r.forget(b)
	}
	for _, d := range missing {
		found.damage(d)
	}
	r.blocks = stubs
	if x != nil && known == nil && !r.stream.isLog() { // Raft itself shortens logs
		r.last = max(r.lastSeqRead(), r.maxTombstoneSeq)
		r.compareEnd(x)
	}
	r.collectDamage()
	for _, d := range r.damage {
		d.unwritten = d.unwritten && (x == nil || x.last <= found.last) // the index follows the sync
		if d.Crash {
			out.IndexAhead = out.IndexAhead || d.Kind == BehindIndex
			continue
		}
		out.Damaged = append(out.Damaged, d)
		if d.Kind == BehindIndex {
			found.damage(d)
		}
	}
	out.Holes, out.Last, out.FalseTombstones = found.all, found.last, len(r.falseTombstones.seqs) > 0
	return nil
}

// addUnreadBlocks adds blocks without their records, which is enough to judge an index.
func (r *recovery) addUnreadBlocks(files []blockFile) {
	for i, f := range files {
		r.blocks = append(r.blocks, &block{blockFile: f})
		if i == len(files)-1 {
			r.blocks[i].tail = r.tailOf(f)
		}
	}
}

// tailOf reads the checksum at the end of a block. It returns zeros if that fails.
func (r *recovery) tailOf(b blockFile) (tail [sumLen]byte) {
	if key, _ := r.stream.blockKey(b).read(); key != nil {
		l, _ := r.load.load(r.stream, b)
		return l.tail
	}
	f, err := r.stream.openBlock(b)
	if err != nil {
		return tail
	}
	defer func() { _ = f.Close() }() // opened for reading
	if fi, err := f.Stat(); err == nil && fi.Size() >= sumLen {
		if _, err := f.ReadAt(tail[:], fi.Size()-sumLen); err != nil && !errors.Is(err, io.EOF) {
			return [sumLen]byte{}
		}
	}
	return tail
}

// forget frees a block, except for its last sequence. scan needs that for the next block.
func (r *recovery) forget(b *block) {
	r.blocks = nil
	r.maxTombstoneSeq = max(r.maxTombstoneSeq, b.maxTombstoneSeq)
	if n := len(b.refs); n > 0 {
		r.full = []*block{{refs: []messageRef{b.refs[n-1]}}}
	}
	clear(r.subjects)
	clear(r.ttls)
}
