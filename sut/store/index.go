package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
)

// Formats of index.db (the state of a whole stream, since 2.10), of N.idx (the state of a block,
// before 2.10), and of the set of deleted sequences inside of both.
const (
	indexMagic      = 11
	indexMinVersion = 1
	indexMaxVersion = 4
	indexTTLs       = 2 // since this version: count of TTLs per block
	indexSchedules  = 3 // count of schedules per block
	indexLastBlock  = 4 // last block of every subject, not only of those with more than one message
	minIndexFile    = 32

	idxMagic      = 22
	idxOldVersion = 1
	idxVersion    = 2

	setMagic     = 22
	setHead      = 10
	setOldWords  = 64 // version 1
	setWords     = 32 // version 2
	bitsPerWord  = 64
	setNodeSpan  = setWords * bitsPerWord
	maxIdxInline = 1 << 24 // deleted sequences in an old N.idx
)

var errIndex = errors.New("the index is not readable")

// seqSet is a set of sequences. Each bitmap covers setNodeSpan of them, from its key on.
type seqSet map[uint64]*[setWords]uint64

func (s seqSet) has(seq uint64) bool {
	n := s[seq/setNodeSpan*setNodeSpan]
	return n != nil && n[seq%setNodeSpan/bitsPerWord]&(1<<(seq%bitsPerWord)) != 0
}

func (s seqSet) add(seq uint64) {
	base := seq / setNodeSpan * setNodeSpan
	n := s[base]
	if n == nil {
		n = new([setWords]uint64)
		s[base] = n
	}
	n[seq%setNodeSpan/bitsPerWord] |= 1 << (seq % bitsPerWord)
}

// decodeSet returns the set at the beginning of b, and the rest of b.
func decodeSet(b []byte) (seqSet, []byte, error) {
	if len(b) < setHead || b[0] != setMagic || b[1] != 1 && b[1] != 2 {
		return nil, nil, fmt.Errorf("%w: set of deleted sequences", errIndex)
	}
	words := setWords
	if b[1] == 1 {
		words = setOldWords
	}
	nodes, size := uint64(binary.LittleEndian.Uint32(b[2:])), 8+8*words+2
	b = b[setHead:]
	if nodes > uint64(len(b)/size) {
		return nil, nil, fmt.Errorf("%w: set of deleted sequences is cut short", errIndex)
	}
	s := make(seqSet, nodes)
	for range nodes {
		base := binary.LittleEndian.Uint64(b)
		if base%uint64(words*bitsPerWord) != 0 {
			return nil, nil, fmt.Errorf("%w: set of deleted sequences is out of step", errIndex)
		}
		for i := range words {
			if w := binary.LittleEndian.Uint64(b[8+8*i:]); w != 0 {
				at := base + uint64(i)*bitsPerWord
				s.add(at) // makes the node
				n := s[at/setNodeSpan*setNodeSpan]
				n[at%setNodeSpan/bitsPerWord] = w
			}
		}
		b = b[size:]
	}
	return s, b, nil
}

// indexBlock is the state of one block in an index.
type indexBlock struct {
	index       uint32
	bytes       uint64
	first, last uint64
	deleted     seqSet
	numDeleted  uint64
}

func (b indexBlock) msgs() uint64 {
	if n := b.last - b.first + 1; n > b.numDeleted {
		return n - b.numDeleted
	}
	return 0
}

// indexState is a decoded index.db.
type indexState struct {
	msgs, bytes uint64
	first, last uint64
	firstTime   int64
	blocks      []indexBlock
	lastBlock   uint32
	lastSum     [sumLen]byte
}

// reader decodes varints. After the first error it returns zeros.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.b)
	if r.bad || n <= 0 {
		r.bad = true
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) varint() int64 {
	v, n := binary.Varint(r.b)
	if r.bad || n <= 0 {
		r.bad = true
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) bytes(n uint64) []byte {
	if r.bad || n > uint64(len(r.b)) {
		r.bad = true
		return nil
	}
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}

// readIndex reads index.db. The error wraps os.ErrNotExist if the file is missing, and errIndex if
// it is damaged.
func (s Stream) readIndex(dir string) (*indexState, error) {
	b, err := s.indexContent(dir)
	if err != nil {
		return nil, err
	}
	return decodeIndex(b)
}

// indexContent returns index.db verified and decrypted.
func (s Stream) indexContent(dir string) ([]byte, error) {
	b, err := readFile(filepath.Join(dir, indexFile), maxIndexFile)
	if err != nil {
		return nil, err
	}
	if len(b) < minIndexFile {
		return nil, fmt.Errorf("%w: too short", errIndex)
	}
	b, sum := b[:len(b)-sumLen], b[len(b)-sumLen:]
	if !bytes.Equal(checksum(s.Name, b), sum) {
		return nil, fmt.Errorf("%w: its checksum is wrong", errIndex)
	}
	if b, err = s.metaKey().open(b); err != nil {
		return nil, fmt.Errorf("%w: %w", errIndex, err)
	}
	return b, nil
}

func decodeIndex(b []byte) (*indexState, error) {
	if len(b) < 2 || b[0] != indexMagic || b[1] < indexMinVersion || b[1] > indexMaxVersion {
		return nil, fmt.Errorf("%w: unknown version", errIndex)
	}
	version := b[1]
	r := &reader{b: b[2:]}
	x := &indexState{msgs: r.uvarint(), bytes: r.uvarint(), first: r.uvarint()}
	x.firstTime = r.varint()
	x.last = r.uvarint()
	r.varint() // time of the last one
	skipSubjects(r, version)
	n := r.uvarint()
	if n > uint64(len(r.b)) {
		return nil, fmt.Errorf("%w: bad count of blocks", errIndex)
	}
	for i := range n {
		blk, err := decodeIndexBlock(r, version)
		if err != nil {
			return nil, err
		}
		if blk.msgs() > 0 || i == n-1 { // nats-server ignores the others, whose files may be gone
			x.blocks = append(x.blocks, blk)
		}
	}
	x.lastBlock = uint32(r.uvarint())
	copy(x.lastSum[:], r.bytes(sumLen))
	if r.bad {
		return nil, fmt.Errorf("%w: cut short", errIndex)
	}
	return x, nil
}

// skipSubjects skips the subjects. The messages have them, too.
func skipSubjects(r *reader, version byte) {
	n := r.uvarint()
	if n > uint64(len(r.b)) {
		r.bad = true
	}
	for i := uint64(0); i < n && !r.bad; i++ {
		l := r.uvarint()
		if l == 0 {
			continue
		}
		r.bytes(l)
		total := r.uvarint()
		r.uvarint()
		if total > 1 || version >= indexLastBlock {
			r.uvarint()
		}
	}
}

func decodeIndexBlock(r *reader, version byte) (indexBlock, error) {
	var b indexBlock
	b.index, b.bytes = uint32(r.uvarint()), r.uvarint()
	b.first = r.uvarint()
	r.varint()
	b.last = r.uvarint()
	r.varint()
	b.numDeleted = r.uvarint()
	if version >= indexTTLs {
		r.uvarint()
	}
	if version >= indexSchedules {
		r.uvarint()
	}
	if r.bad {
		return b, fmt.Errorf("%w: cut short", errIndex)
	}
	if b.numDeleted > 0 {
		var err error
		if b.deleted, r.b, err = decodeSet(r.b); err != nil {
			return b, err
		}
	}
	return b, nil
}

// byNumber returns the blocks by their number.
func (x *indexState) byNumber() map[uint32]indexBlock {
	m := make(map[uint32]indexBlock, len(x.blocks))
	for _, b := range x.blocks {
		m[b.index] = b
	}
	return m
}

// consistent reports whether the blocks of the index add up to its totals. nats-server does not use
// an index otherwise.
func (x *indexState) consistent() bool {
	var msgs, size, last, first uint64
	for _, b := range x.blocks {
		if !x.needs(b) {
			continue
		}
		if first == 0 || b.first < first {
			first = b.first
		}
		msgs, size, last = msgs+b.msgs(), size+b.bytes, max(last, b.last)
	}
	if msgs != x.msgs || size != x.bytes || last != x.last {
		return false
	}
	return first <= 1 || first == x.first
}

// needs is false for an empty block before the last one. It is listed for its tombstones, and a sync may have removed
// it since.
func (x *indexState) needs(b indexBlock) bool { return b.msgs() > 0 || b.index == x.lastBlock }

// readBlockIndex reads N.idx. sum is the checksum of the last record at the time of writing.
func readBlockIndex(blockPath string, index uint32) (b indexBlock, sum [sumLen]byte, err error) {
	buf, err := readFile(filepath.Join(filepath.Dir(blockPath), fmt.Sprintf("%d.idx", index)), maxIndexFile)
	if err != nil {
		return b, sum, err
	}
	return decodeBlockIndex(buf, index)
}

func decodeBlockIndex(buf []byte, index uint32) (b indexBlock, sum [sumLen]byte, err error) {
	if len(buf) < 2 || buf[0] != idxMagic || buf[1] != idxOldVersion && buf[1] != idxVersion {
		return b, sum, fmt.Errorf("%w: unknown version", errIndex)
	}
	r := &reader{b: buf[2:]}
	msgs := r.uvarint() &^ erasedBit
	b = indexBlock{index: index, bytes: r.uvarint() &^ erasedBit}
	b.first = r.uvarint() &^ erasedBit
	r.varint()
	b.last = r.uvarint() &^ erasedBit
	r.varint()
	b.numDeleted = r.uvarint() &^ erasedBit
	copy(sum[:], r.bytes(sumLen))
	if r.bad || msgs != b.last-b.first+1-b.numDeleted {
		return b, sum, fmt.Errorf("%w: the number of messages does not match the sequences", errIndex)
	}
	switch {
	case b.numDeleted == 0:
	case buf[1] == idxVersion:
		b.deleted, _, err = decodeSet(r.b)
	case b.numDeleted > maxIdxInline:
		err = fmt.Errorf("%w: too many deleted sequences", errIndex)
	default:
		b.deleted = seqSet{}
		for range b.numDeleted {
			seq := r.uvarint() &^ erasedBit
			if r.bad || seq == 0 {
				break
			}
			b.deleted.add(b.first + seq)
		}
	}
	return b, sum, err
}
