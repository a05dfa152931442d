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

// This file checks the checksums of a single block (message file), also while the server runs. Two fast paths confirm
// an intact block. Any other block is read by a recovery (recover.go), which imitates the server's start and
// classifies the damage.

// A Block is one message block file of a stream or Raft log.
type Block struct {
	Number  uint32
	Path    string
	Last    bool   // the server may be appending to it
	Written uint64 // the minimum number of message bytes that the block must contain; 0 if unknown
}

// Block returns the block with the given number, whether or not its file exists.
func (s Stream) Block(number uint32) Block {
	return Block{Number: number, Path: filepath.Join(s.Dir, msgsDir, strconv.FormatUint(uint64(number), 10)+blockSuffix)}
}

// BlockNumbers returns the numbers of the stream's block files, in ascending order.
func (s Stream) BlockNumbers() (all []uint32, err error) {
	files, err := blockFiles(filepath.Join(s.Dir, msgsDir))
	for _, f := range files {
		all = append(all, f.number)
	}
	return all, err
}

// Verify checks the records of one block, and returns the first damage, or nil. An error means that the block could
// not be checked, not that it is damaged.
//
// The server may be running. A record that it overwrites during the check is reported as damaged, but an incomplete
// record at the end of the last block is not.
func (s Stream) Verify(b Block) (*Damage, error) {
	// The server may be waiting, so try two fast paths first. They can only confirm that a block is intact.
	if s.intactStreaming(b) || s.intactInMemory(b) {
		return nil, nil
	}
	r := newRecovery(s, time.Time{})
	if err := r.readBlock(blockFile{number: b.Number, path: b.Path}); err != nil {
		return nil, err
	}
	found := r.blocks[0].damage // the only block that was read
	if _, err := os.Stat(b.Path); os.IsNotExist(err) {
		found = nil // damage only if it should have messages
	}
	for _, d := range found {
		if strings.Contains(d.Why, syscall.EMFILE.Error()) { // out of file descriptors, which is not damage
			return nil, fmt.Errorf("verify %s: %s", s.Target(), d.Why)
		}
		if d.Kind != Torn || !b.Last { // an incomplete write at the end of the last block may still be in progress
			return &d, nil
		}
	}
	var messageBytes uint64
	for _, m := range r.blocks[0].refs {
		messageBytes += uint64(m.size)
	}
	if messageBytes < b.Written {
		return &Damage{Block: b.Number, Kind: Miscount, Why: "the file is missing or too short"}, nil
	}
	return nil, nil
}

// readBufferSize is small enough for the CPU cache. Filling a buffer for a whole block would cost more than computing
// the block's checksums.
const readBufferSize = 256 << 10

var readBuffers = sync.Pool{New: func() any { return new([readBufferSize]byte) }}

// intactStreaming reports whether b is intact, and reads it through a small buffer. It returns false also for a block
// that is encrypted or compressed, or that has a record larger than readBufferSize.
func (s Stream) intactStreaming(b Block) bool {
	var e encoder // used only for its hash, whose key depends on the stream's name and the block's number
	file := blockFile{number: b.Number, path: b.Path}
	if key, err := s.blockKey(file).read(); key != nil || err != nil { // encrypted
		return false
	}
	if err := e.startBlock(s.Name, b.Number); err != nil {
		return false
	}
	f, err := s.openBlock(file)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // opened for reading
	buf, _ := readBuffers.Get().(*[readBufferSize]byte)
	defer readBuffers.Put(buf)
	var messageBytes uint64
	for offset := 0; offset < maxBlockFile; {
		n, err := f.ReadAt(buf[:], int64(offset))
		valid, bytes := validPrefix(buf[:n], e.hash)
		offset += valid
		messageBytes += bytes
		if err != nil || valid == 0 {
			// The block is intact only if valid records fill it to the end of the file.
			return errors.Is(err, io.EOF) && valid == n && messageBytes >= b.Written
		}
	}
	return false
}

// validPrefix returns the length of the valid records at the start of buf, and how many of those bytes belong to
// messages rather than to tombstones or placeholders.
func validPrefix(buf []byte, h *highwayhash.Digest64) (length int, messageBytes uint64) {
	for {
		r, why := parse(buf, length, h)
		if why != "" {
			return length, messageBytes
		}
		if r.seq&seqFlags == 0 { // flags in the sequence mark a tombstone or a placeholder
			messageBytes += uint64(r.size) //nolint:gosec // it is positive
		}
		length += r.size
	}
}

var loaders = sync.Pool{New: func() any { return new(loader) }}

// intactInMemory reports whether b is intact. It loads, decrypts and decompresses the whole block, but unlike a
// recovery it keeps no state for each record.
func (s Stream) intactInMemory(b Block) bool {
	load, _ := loaders.Get().(*loader)
	defer loaders.Put(load)
	var e encoder // used only for its hash
	l, err := load.load(s, blockFile{number: b.Number, path: b.Path})
	if err != nil || l.why != "" { // unreadable, or cannot be decoded
		return false
	}
	if err := e.startBlock(s.Name, b.Number); err != nil {
		return false
	}
	valid, messageBytes := validPrefix(l.decoded, e.hash)
	return valid == len(l.decoded) && messageBytes >= b.Written
}

// skipped reports whether the caller's skip function chooses to trust x, the block's entry in a current index.db,
// instead of having the block f read. An empty block, or one whose key file is unreadable, is never skipped.
func (r *recovery) skipped(f blockFile, x indexBlock, skip func(Block) bool) bool {
	if skip == nil || x.msgs() == 0 {
		return false
	}
	_, err := r.stream.blockKey(f).read()
	return err == nil && skip(Block{Number: f.number, Path: f.path, Written: x.bytes})
}
