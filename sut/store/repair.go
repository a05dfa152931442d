package store

import (
	"context"
	"crypto/cipher"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// newSuffix ends the names of incomplete blocks. The server ignores those, but see stagedSuffix.
const newSuffix = ".new"

// Fill repairs a hole of a stopped stream. It writes new blocks with the valid records of the
// damaged ones, and with the records that from has between After and Before. If from is nil, only
// the valid records remain. It may be called again with another source. The directory aside keeps
// the damaged blocks. Call [Stream.DropCaches] after the last hole.
func (s Stream) Fill(ctx context.Context, h Hole, from Source, aside string) error {
	all := func(rawRecord) bool { return true }
	return s.rewrite(ctx, h, all, &fetched{stream: s.Name, from: from, before: h.Before, next: h.After}, aside)
}

// Merge adds the messages up to last that another copy has. It also takes back deletions, unless
// deleted confirms them: with a wrong clock, the server deletes messages before their TTL has passed.
// Call [Stream.DropCaches] afterwards.
func (s Stream) Merge(ctx context.Context, from Source, last uint64, deleted func(seq uint64) bool,
	aside string) error {
	keep := func(x rawRecord) bool { return x.seq&tombstoneBit == 0 || deleted(x.seq&^seqFlags) }
	return s.rewrite(ctx, Hole{First: 1, Last: math.MaxUint32}, keep,
		&fetched{stream: s.Name, from: from, before: last + 1}, aside)
}

// Cut removes a hole of a stopped stream and everything after it.
func (s Stream) Cut(ctx context.Context, h Hole, aside string) error {
	files, err := blockFiles(blockDir(s.Dir))
	if err != nil {
		return fmt.Errorf("cut %s: %w", s.Target(), err)
	}
	if n := len(files); n > 0 {
		h.Last = max(h.Last, files[n-1].number)
	}
	before := func(x rawRecord) bool { return x.seq&^seqFlags <= h.After }
	return s.rewrite(ctx, h, before, &fetched{}, aside)
}

// Extend makes a stopped stream end at a sequence, unless it goes that far. The messages in between count
// as deleted. Call [Stream.DropCaches] afterwards.
func (s Stream) Extend(ctx context.Context, last uint64, aside string) error {
	found, err := s.Audit(ctx)
	if err != nil || found.Last >= last {
		return err
	}
	w := &writer{stream: s, dir: blockDir(s.Dir), number: 1}
	files, err := blockFiles(w.dir)
	if err != nil {
		return fmt.Errorf("extend %s: %w", s.Target(), err)
	}
	if n := len(files); n > 0 {
		w.number = files[n-1].number + 1
	}
	if err := errors.Join(w.add(rawRecord{seq: last | tombstoneBit, ts: time.Now().UnixNano()}), w.close()); err != nil {
		return fmt.Errorf("extend %s: %w", s.Target(), err)
	}
	return s.replace(nil, w.written, aside)
}

// DropCaches removes index.db and similar files of a stopped stream. They do not match repaired
// blocks, and the server writes new ones. Call it last: an interrupted repair must find its damage
// again, and some damage shows only in index.db.
func (s Stream) DropCaches() error {
	dir := blockDir(s.Dir)
	caches, err := filepath.Glob(filepath.Join(dir, "*.db"))
	for _, path := range caches {
		err = errors.Join(err, os.Remove(path))
	}
	return errors.Join(err, syncDir(dir), s.dropDamagedLogKey())
}

// dropDamagedLogKey removes a meta.key that keeps the server from opening a Raft log. It encrypts only
// files that the server writes again.
func (s Stream) dropDamagedLogKey() error {
	if key := s.metaKey(); s.isLog() && key.damaged() && s.checkDecryptable() == nil {
		return errors.Join(os.Remove(key.path), syncDir(s.Dir))
	}
	return nil
}

// SyncEnd syncs the last block of a stopped stream or Raft log.
func (s Stream) SyncEnd() error {
	files, err := blockFiles(blockDir(s.Dir))
	if len(files) == 0 {
		return err
	}
	f, err := os.OpenFile(files[len(files)-1].path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// DropMetadata moves damaged metadata to aside. The server writes them again from the stream's
// configuration in the meta group.
func (s Stream) DropMetadata(aside string) error {
	if err := s.checkDecryptable(); err != nil {
		return err
	}
	names := []string{metaSumFile, metaFile}
	if s.metaKey().damaged() { // else index.db needs it
		names = append(names, metaKeyFile)
	}
	for _, name := range names {
		err := os.Rename(filepath.Join(s.Dir, name), filepath.Join(aside, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(syncDir(aside), syncDir(s.Dir))
}

// rewrite replaces the blocks of a hole. The new ones have the valid records that keep selects, and
// those of more.
func (s Stream) rewrite(ctx context.Context, h Hole, keep func(rawRecord) bool, more *fetched, aside string) error {
	if err := s.checkDecryptable(); err != nil {
		return fmt.Errorf("repair %s: %w", s.Target(), err)
	}
	dir := blockDir(s.Dir)
	files, err := blockFiles(dir)
	if err := errors.Join(err, os.MkdirAll(dir, 0o700)); err != nil { // a crash during a purge may leave none
		return fmt.Errorf("repair %s: %w", s.Target(), err)
	}
	files = slices.DeleteFunc(files, func(f blockFile) bool { return f.number < h.First || f.number > h.Last })
	w := &writer{stream: s, dir: dir, number: h.First, last: h.Last}
	err = s.records(ctx, files, func(x rawRecord) error {
		if !keep(x) {
			return nil
		}
		if x.seq&tombstoneBit == 0 {
			if err := more.upTo(ctx, x.seq&^seqFlags, w); err != nil {
				return err
			}
		}
		return w.add(x)
	})
	if err == nil {
		err = more.upTo(ctx, math.MaxUint64, w)
	}
	if err := errors.Join(err, w.close()); err != nil {
		return fmt.Errorf("repair %s: %w", s.Target(), err)
	}
	return s.replace(files, w.written, aside)
}

// records calls visit for the valid records of some blocks, including tombstones, until visit
// fails.
func (s Stream) records(ctx context.Context, files []blockFile, visit func(rawRecord) error) error {
	r := newRecovery(s, time.Time{})
	var err error
	r.visit = func(x rawRecord) {
		if err == nil {
			err = visit(x)
		}
	}
	for _, f := range files {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		r.blocks = nil
		if err := errors.Join(r.readBlock(f), err); err != nil {
			return err
		}
	}
	return err
}

// Forgotten counts the messages of this copy that another one has lost. gone reports that the other
// copy does not have a sequence. Messages do not count if they were deleted, have expired, or were
// replaced by a newer message on their subject, also by one after last, which only the other copy has.
func (s Stream) Forgotten(ctx context.Context, gone func(seq uint64) bool, other Source, last uint64) (int, error) {
	files, err := blockFiles(blockDir(s.Dir))
	if err != nil || s.Config.Retention != "limits" {
		return 0, err
	}
	now := time.Now()
	subjects := map[uint64]string{} // of the lost messages
	newest := map[string]uint64{}   // last sequence of each subject
	err = s.records(ctx, files, func(x rawRecord) error {
		seq := x.seq &^ seqFlags
		if x.seq&tombstoneBit != 0 {
			delete(subjects, seq)
		}
		if x.seq != seq {
			return nil
		}
		if s.Config.MaxMsgsPer > 0 {
			newest[string(x.subject)] = seq
		}
		if gone(seq) && !s.Config.expired(x, now) {
			subjects[seq] = string(x.subject)
		}
		return nil
	})
	if err != nil || len(subjects) == 0 || s.Config.MaxMsgsPer <= 0 {
		return len(subjects), err
	}
	err = s.entries(ctx, other, last, func(x rawRecord) error {
		newest[string(x.subject)] = x.seq
		return nil
	})
	maps.DeleteFunc(subjects, func(seq uint64, subject string) bool { return newest[subject] > seq })
	return len(subjects), err
}

// expired reports whether a message is too old for the stream, or has outlived its own TTL.
func (c Config) expired(x rawRecord, now time.Time) bool {
	age, ttl := now.Sub(time.Unix(0, x.ts)), int64(0)
	if c.AllowMsgTTL {
		ttl = messageTTL(x.header)
	}
	return ttl >= 0 && c.MaxAge > 0 && age >= c.MaxAge || ttl > 0 && age >= time.Duration(ttl)*time.Second
}

// replace installs the new blocks and keeps the old ones in aside.
func (s Stream) replace(old []blockFile, written []newBlock, aside string) error {
	if err := os.MkdirAll(aside, 0o700); err != nil {
		return err
	}
	for _, f := range old {
		for _, path := range s.filesOf(f) {
			if err := os.Link(path, filepath.Join(aside, filepath.Base(path))); err != nil && !errors.Is(err, fs.ErrExist) {
				return fmt.Errorf("keep a damaged block: %w", err)
			}
		}
	}
	if err := syncDir(aside); err != nil {
		return err
	}
	for _, b := range written {
		path := b.path
		if fi, err := os.Lstat(path); err == nil && fi.IsDir() { // the server makes no directories here
			if err := os.Rename(path, filepath.Join(aside, filepath.Base(path))); err != nil {
				return err
			}
		}
		if err := s.installBlock(b); err != nil {
			return err
		}
	}
	for _, f := range old {
		if slices.ContainsFunc(written, func(b newBlock) bool { return b.blockFile == f }) {
			continue
		}
		for _, path := range s.filesOf(f) {
			if err := os.Remove(path); err != nil {
				return err
			}
		}
	}
	return errors.Join(syncDir(blockDir(s.Dir)), syncDir(s.Dir)) // the first may be new
}

// filesOf returns the path of a block, and that of its key file if it has one.
func (s Stream) filesOf(b blockFile) []string {
	key := s.blockKey(b).path
	if _, err := os.Lstat(key); err != nil {
		return []string{b.path}
	}
	return []string{b.path, key}
}

func syncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// fetched reads the records of a source between two sequences, one excerpt at a time.
type fetched struct {
	stream string
	from   Source // nil for none
	before uint64
	next   uint64 // the last sequence that was read
	ready  []rawRecord
}

// upTo writes the records before seq.
func (f *fetched) upTo(ctx context.Context, seq uint64, w *writer) error {
	for f.from != nil {
		for len(f.ready) > 0 && f.ready[0].seq&^seqFlags < seq {
			if err := w.add(f.ready[0]); err != nil {
				return err
			}
			f.ready = f.ready[1:]
		}
		if len(f.ready) > 0 || f.next+1 >= min(f.before, seq) {
			return nil
		}
		x, err := f.from(ctx, f.next, f.before)
		if err != nil {
			return err
		}
		if x.End <= f.next {
			return errors.New("an excerpt is empty")
		}
		if f.ready, err = decode(f.stream, x.Records); err != nil {
			return err
		}
		f.next = x.End
	}
	return nil
}

// writer writes blocks with consecutive numbers, from number to last.
type writer struct {
	stream  Stream
	dir     string
	number  uint32
	last    uint32
	seq     uint64 // of the newest message
	size    int    // of the current block, without enc
	file    *os.File
	enc     encoder
	cipher  cipher.Stream // nil in a plain store
	written []newBlock
}

// A newBlock is a block whose file still has newSuffix. It has a new key: the damaged block is kept, and
// two contents under one stream cipher reveal each other.
type newBlock struct {
	blockFile

	key *dataKey
}

func (s Stream) installBlock(b newBlock) error {
	if b.key == nil {
		return os.Rename(b.path+newSuffix, b.path)
	}
	return s.blockKey(b.blockFile).install(b.key, newSuffix)
}

const flushSize = 1 << 20

// add writes a record. It skips messages that are written already: after a crash during an earlier
// repair, a message can exist twice.
func (w *writer) add(x rawRecord) error {
	if x.seq&tombstoneBit == 0 {
		if x.seq&^seqFlags <= w.seq {
			return nil
		}
		w.seq = x.seq &^ seqFlags
	}
	if w.file != nil && w.number < w.last && w.size+len(w.enc.buf) >= excerptSize {
		if err := w.close(); err != nil {
			return err
		}
		w.number++
	}
	if w.file == nil {
		path := filepath.Join(w.dir, strconv.FormatUint(uint64(w.number), 10)+blockSuffix)
		f, err := os.OpenFile(path+newSuffix, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600) //nolint:gosec // below the store
		if err != nil {
			return err
		}
		b := newBlock{blockFile: blockFile{w.number, path}}
		if b.key = w.stream.blockKey(b.blockFile).newKey(); b.key != nil {
			w.cipher = b.key.stream()
		}
		w.file, w.size, w.written = f, 0, append(w.written, b)
		if err := w.enc.startBlock(w.stream.Name, w.number); err != nil {
			return err
		}
	}
	w.enc.add(x)
	if len(w.enc.buf) < flushSize {
		return nil
	}
	return w.flush()
}

func (w *writer) flush() error {
	if w.cipher != nil {
		w.cipher.XORKeyStream(w.enc.buf, w.enc.buf)
	}
	n, err := w.file.Write(w.enc.buf)
	w.size, w.enc.buf = w.size+n, w.enc.buf[:0]
	return err
}

func (w *writer) close() error {
	if w.file == nil {
		return nil
	}
	err := errors.Join(w.flush(), w.file.Sync(), w.file.Close())
	w.file = nil
	return err
}
