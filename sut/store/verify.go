package store

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/minio/highwayhash"
)

// A Block is one file of a stream or Raft log.
type Block struct {
	Number  uint32
	Path    string
	Last    bool   // the server may be appending to it
	Written uint64 // the bytes of messages that it must have at least; 0 if unknown
}

// Block returns the block with a number, whether its file exists or not.
func (s Stream) Block(number uint32) Block {
	return Block{Number: number, Path: filepath.Join(s.Dir, msgsDir, strconv.FormatUint(uint64(number), 10)+blockSuffix)}
}

// BlockNumbers lists the blocks that have a file, in order.
func (s Stream) BlockNumbers() (all []uint32, err error) {
	files, err := blockFiles(filepath.Join(s.Dir, msgsDir))
	for _, f := range files {
		all = append(all, f.index)
	}
	return all, err
}

// Verify returns the first damage in one block, or nil. The server may be running. A record that it
// changes at the same time counts as damaged, but one that it appends does not. An error says nothing
// about the block.
func (s Stream) Verify(b Block) (*Damage, error) {
	if s.plainAndWhole(b) || s.whole(b) {
		return nil, nil
	}
	r := newRecovery(s, time.Time{})
	if err := r.readBlock(blockFile{b.Number, b.Path}); err != nil {
		return nil, err
	}
	found := r.blocks[0].damage
	if _, err := os.Stat(b.Path); os.IsNotExist(err) {
		found = nil // damage only if it should have messages
	}
	for _, d := range found {
		if strings.Contains(d.Why, syscall.EMFILE.Error()) {
			return nil, fmt.Errorf("verify %s: %s", s.Target(), d.Why)
		}
		if d.Kind != Torn || !b.Last {
			return &d, nil
		}
	}
	var bytes uint64
	for _, m := range r.blocks[0].recs {
		bytes += uint64(m.size)
	}
	if bytes < b.Written {
		return &Damage{Block: b.Number, Kind: Miscount, Why: "the file is missing or too short"}, nil
	}
	return nil, nil
}

// windowSize fits into a processor's cache. A buffer for a whole block costs more than its checksums do.
const windowSize = 256 << 10

var windows = sync.Pool{New: func() any { return new([windowSize]byte) }}

// plainAndWhole is whole for the usual block: it is neither encrypted nor compressed, and each of its records fits
// into a window. It is false for any other.
func (s Stream) plainAndWhole(b Block) bool {
	var e encoder
	file := blockFile{b.Number, b.Path}
	if key, err := s.blockKey(file).read(); key != nil || err != nil {
		return false
	}
	if err := e.block(s.Name, b.Number); err != nil {
		return false
	}
	f, err := s.openBlock(file)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // opened for reading
	window, _ := windows.Get().(*[windowSize]byte)
	defer windows.Put(window)
	var messages uint64
	for offset := 0; offset < maxBlockFile; {
		n, err := f.ReadAt(window[:], int64(offset))
		valid, bytes := validPrefix(window[:n], e.hash)
		offset, messages = offset+valid, messages+bytes
		if err != nil || valid == 0 {
			return errors.Is(err, io.EOF) && valid == n && messages >= b.Written
		}
	}
	return false
}

// validPrefix returns the length of the valid records at the start of buf, and how many of these bytes are messages.
func validPrefix(buf []byte, h *highwayhash.Digest64) (length int, messages uint64) {
	for {
		r, why := parse(buf, length, h)
		if why != "" {
			return length, messages
		}
		if r.seq&seqBits == 0 {
			messages += uint64(r.size) //nolint:gosec // it is positive
		}
		length += r.size
	}
}

var loaders = sync.Pool{New: func() any { return new(loader) }}

// whole is the fast path of Verify, for which a server may be waiting. It keeps nothing of the records.
func (s Stream) whole(b Block) bool {
	load, _ := loaders.Get().(*loader)
	defer loaders.Put(load)
	var e encoder
	l, err := load.load(s, blockFile{b.Number, b.Path})
	if err != nil || l.why != "" {
		return false
	}
	if err := e.block(s.Name, b.Number); err != nil {
		return false
	}
	valid, messages := validPrefix(l.buf, e.hash)
	return valid == len(l.buf) && messages >= b.Written
}

// skipped offers a block of a current index to skip. If skip takes it, the index stands in for the file.
func (r *recovery) skipped(f blockFile, x indexBlock, skip func(Block) bool) bool {
	if skip == nil || x.msgs() == 0 {
		return false
	}
	_, err := r.stream.blockKey(f).read()
	return err == nil && skip(Block{Number: f.index, Path: f.path, Written: x.bytes})
}

// MustConvert reports whether [Keys.Convert] would rewrite the store.
func (k Keys) MustConvert(root string) bool { return k.Key != "" && !k.converted(root) }
