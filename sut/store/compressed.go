package store

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
)

// nats-server up to 2.15.3 forgets at a start which blocks are compressed. It appends to such a file, or
// truncates it, as if it were plain, and all messages in it become unreadable. The functions here hand
// it plain blocks where it will do so. They remove no record, and leave damaged blocks as they are.

// PrepareAppend decompresses the last block of a stopped stream. It is compressed if the server died
// before it wrote to the next one.
func (s Stream) PrepareAppend(ctx context.Context) error {
	files, err := s.writtenBlocks()
	if len(files) == 0 || !s.compressed(files[len(files)-1]) {
		return err
	}
	return s.rewritePlain(ctx, files[len(files)-1], never)
}

// PrepareTruncate makes it safe for the server to cut a stopped stream off behind a sequence. It does that
// before it replays its Raft log.
//
// The block with that sequence is decompressed. If it is the last one, what follows moves to a new block:
// a truncation compresses the last block in the background, even if the server goes on writing to it. A
// crash in between loses only what follows the sequence.
func (s Stream) PrepareTruncate(ctx context.Context, seq uint64) error {
	files, err := s.writtenBlocks()
	beyond := func(x raw) bool { return x.seq&^seqBits > seq }
	compresses := s.Config.Compression == "s2" || s.Err != nil
	for i, f := range slices.Backward(files) {
		if first := s.firstSeq(f); first > seq {
			continue
		} else if first > 0 && !compresses {
			return nil
		}
		var stays, goes bool
		switch err := s.records(ctx, []blockFile{f}, func(x raw) error {
			stays, goes = stays || x.seq&tombstoneBit == 0 && !beyond(x), goes || beyond(x)
			return nil
		}); {
		case err != nil:
			return err
		case !stays:
			continue
		case goes && compresses && i == len(files)-1:
			return s.rewritePlain(ctx, f, beyond)
		case s.compressed(f):
			return s.rewritePlain(ctx, f, never)
		}
		break
	}
	return err
}

func never(raw) bool { return false }

// writtenBlocks leaves out the empty files at the end, as the server's recovery does.
func (s Stream) writtenBlocks() ([]blockFile, error) {
	files, err := blockFiles(blockDir(s.Dir))
	for ; len(files) > 0; files = files[:len(files)-1] {
		if info, err := os.Stat(files[len(files)-1].path); err != nil || info.Size() > 0 {
			break
		}
	}
	return files, err
}

func (s Stream) compressed(f blockFile) bool {
	head, ok := s.head(f)
	return ok && bytes.HasPrefix(head[:], compressMagic)
}

// rewritePlain writes a block again. The next block begins with the first record that splits selects.
func (s Stream) rewritePlain(ctx context.Context, f blockFile, splits func(raw) bool) error {
	if damage, err := s.Verify(Block{Number: f.index, Path: f.path, Last: true}); damage != nil || err != nil {
		return err
	}
	w := &writer{stream: s, dir: blockDir(s.Dir), index: f.index}
	err := s.records(ctx, []blockFile{f}, func(x raw) error {
		if w.index == f.index && w.file != nil && splits(x) {
			w.index++
			if err := errors.Join(w.close(), s.DropCaches()); err != nil {
				return err
			}
		}
		return w.add(x)
	})
	if err := errors.Join(err, w.close()); err != nil {
		return err
	}
	for _, b := range w.done {
		if err := errors.Join(s.installBlock(b), syncDir(w.dir)); err != nil {
			return err
		}
	}
	return nil
}
