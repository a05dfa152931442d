package store

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
)

// This file works around a bug of nats-server up to 2.15.3, which forgets on startup which blocks are compressed.
// It appends to a compressed block, or truncates it, as if it were uncompressed, and all messages in the block
// become unreadable. The functions here decompress such a block before the server opens it. They remove no record,
// and leave damaged blocks unchanged.
//
// A block is one of a stream's message files. A record in it is a message, or a tombstone that deletes a message.

// PrepareAppend decompresses the last non-empty block of a stopped stream, so that the server can append to it. That
// block is compressed if the server died before it wrote to the next block.
func (s Stream) PrepareAppend(ctx context.Context) error {
	files, err := s.writtenBlocks()
	if len(files) == 0 || !s.compressed(files[len(files)-1]) {
		return err
	}
	return s.rewriteUncompressed(ctx, files[len(files)-1], noSplit)
}

// PrepareTruncate makes it safe for the server to truncate a stopped stream after seq, as it does before it replays
// the stream's Raft log.
//
// The block that will be the last one after the truncation is decompressed. If it is already the last block, the
// records after seq move to a new block, because a truncation compresses the last block in the background even if the
// server keeps writing to it. A crash during that move loses only records after seq.
func (s Stream) PrepareTruncate(ctx context.Context, seq uint64) error {
	files, errList := s.writtenBlocks()
	afterSeq := func(x rawRecord) bool { return x.sequence() > seq }
	compresses := s.Config.Compression == "s2" || s.Err != nil // assume so if the configuration is unreadable
	// Search backwards for the last block that keeps a message. firstSeq is 0 if the block is compressed or begins with a
	// tombstone, so a positive result also shows that the block is uncompressed.
	for i, f := range slices.Backward(files) {
		first := s.firstSeq(f)
		if first > seq {
			continue // the truncation removes the whole block
		}
		if first > 0 && !compresses {
			return nil // the block is uncompressed, and will stay so
		}
		var keepsMessage, losesRecord bool // in the truncation
		errRead := s.records(ctx, []blockFile{f}, func(x rawRecord) error {
			if afterSeq(x) {
				losesRecord = true
			} else if !x.isTombstone() {
				keepsMessage = true
			}
			return nil
		})
		if errRead != nil {
			return errRead
		}
		isLastBlock := i == len(files)-1
		switch {
		case !keepsMessage:
			continue
		case losesRecord && compresses && isLastBlock:
			return s.rewriteUncompressed(ctx, f, afterSeq)
		case s.compressed(f):
			return s.rewriteUncompressed(ctx, f, noSplit)
		default:
			return errList
		}
	}
	return errList
}

// noSplit makes [Stream.rewriteUncompressed] keep all records in one block.
func noSplit(rawRecord) bool { return false }

// writtenBlocks lists the stream's blocks without the empty files at the end, which the server's recovery also
// ignores.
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

// rewriteUncompressed replaces f with an uncompressed block, unless f is damaged. If splitAt reports true for any
// record but the first, that record and all later ones go to the next block, so f must then be the last block.
func (s Stream) rewriteUncompressed(ctx context.Context, f blockFile, splitAt func(rawRecord) bool) error {
	// With Last set, an incomplete record at the end, as a crash leaves it, does not count as damage.
	if damage, err := s.Verify(Block{Number: f.number, Path: f.path, Last: true}); damage != nil || err != nil {
		return err
	}
	w := &writer{stream: s, dir: blockDir(s.Dir), number: f.number}
	err := s.records(ctx, []blockFile{f}, func(x rawRecord) error {
		inFirstBlock, hasRecords := w.number == f.number, w.file != nil
		if inFirstBlock && hasRecords && splitAt(x) {
			// index.db does not know the new block, so DropCaches removes it.
			w.number++
			if err := errors.Join(w.close(), s.DropCaches()); err != nil {
				return err
			}
		}
		return w.add(x)
	})
	if err := errors.Join(err, w.close()); err != nil {
		return err
	}
	// Move the new blocks into place in order, and make each move durable before the next.
	for _, b := range w.written {
		if err := errors.Join(s.installBlock(b), syncDir(w.dir)); err != nil {
			return err
		}
	}
	return nil
}
