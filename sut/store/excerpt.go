package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	"github.com/minio/highwayhash"
)

// An Excerpt has the records of one copy in a range of sequences.
type Excerpt struct {
	// Records are the messages, or the entries of a log, in order and with checksums.
	Records []byte
	// End is the last sequence of the range. It can be lower than requested, because excerpts have a
	// limited size: the next one begins after it.
	End uint64
	// Reach is the last sequence in the part of the copy that was read.
	Reach uint64
	// Damaged means that more records of the range may have existed.
	Damaged bool
}

// A Source returns excerpts of a copy, which may be on another node.
type Source func(ctx context.Context, after, before uint64) (Excerpt, error)

// excerptSize is the size at which an excerpt ends. Its last record may exceed it.
const excerptSize = 8 << 20

// Excerpt reads the records between two sequences, without these. The server may be running.
// Records that it changes at the same time count as damaged.
func (s Stream) Excerpt(ctx context.Context, after, before uint64) (Excerpt, error) {
	r := newRecovery(s, time.Time{})
	files, err := r.files()
	if err != nil {
		return Excerpt{}, fmt.Errorf("read %s: %w", s.Target(), err)
	}
	for len(files) > 1 { // skip older blocks
		if first := s.firstSeq(files[1]); first == 0 || first > after+1 {
			break
		}
		files = files[1:]
	}
	out := encoder{}
	if err := out.startBlock(s.Name, 0); err != nil {
		return Excerpt{}, err
	}
	x := Excerpt{End: after}
	full := false
	r.visit = func(m rawRecord) {
		seq := m.seq &^ seqFlags
		if m.seq&tombstoneBit != 0 || seq <= x.End || seq >= before || full {
			return
		}
		out.add(m)
		x.End, full = seq, len(out.buf) >= excerptSize
	}
	found := holes{}
	for i, f := range files {
		if err := ctx.Err(); err != nil {
			return Excerpt{}, fmt.Errorf("read blocks: %w", err)
		}
		if err := r.readBlock(f); err != nil {
			return Excerpt{}, err
		}
		found.block(r.blocks[0], i == len(files)-1)
		r.forget(r.blocks[0])
		if full || found.last >= before && !found.open {
			break
		}
	}
	if !full {
		x.End = before - 1
	}
	x.Records, x.Reach = out.buf, found.last
	for _, h := range found.all {
		x.Damaged = x.Damaged || h.overlaps(after, x.End+1)
	}
	return x, nil
}

// Count returns the number of records between two sequences. It is certain if the copy has no
// damage there and does not end earlier.
func (s Stream) Count(ctx context.Context, after, before uint64) (records uint64, certain bool, err error) {
	certain = true
	for next := after; ; {
		x, err := s.Excerpt(ctx, next, before)
		if err != nil {
			return 0, false, err
		}
		all, err := decode(s.Name, x.Records)
		if err != nil {
			return 0, false, err
		}
		records, certain, next = records+uint64(len(all)), certain && !x.Damaged, x.End
		if next >= before-1 {
			return records, certain && x.Reach >= before-1, nil
		}
	}
}

// firstSeq returns the sequence of a block's first message. It is 0 if the block is compressed or
// begins with a tombstone.
func (s Stream) firstSeq(b blockFile) uint64 {
	head, ok := s.head(b)
	if !ok || bytes.HasPrefix(head[:], compressMagic) {
		return 0
	}
	if seq := binary.LittleEndian.Uint64(head[4:]); seq&tombstoneBit == 0 {
		return seq &^ seqFlags
	}
	return 0
}

// head returns the first bytes of a block, decrypted.
func (s Stream) head(b blockFile) (head [12]byte, ok bool) {
	key, err := s.blockKey(b).read()
	if err != nil {
		return head, false
	}
	f, err := s.openBlock(b)
	if err != nil {
		return head, false
	}
	defer func() { _ = f.Close() }() // opened for reading
	_, err = f.ReadAt(head[:], 0)
	key.crypt(head[:])
	return head, err == nil
}

// encoder writes records for one block.
type encoder struct {
	hash *highwayhash.Digest64
	buf  []byte
}

// startBlock begins a block. Its number is part of every checksum in it. Excerpts use 0, which is no
// block's number.
func (e *encoder) startBlock(stream string, index uint32) (err error) {
	e.hash, err = newHash(stream + "-" + strconv.FormatUint(uint64(index), 10))
	return err
}

func (e *encoder) add(x rawRecord) {
	size, flag := fixedHeaderLen+len(x.subject)+len(x.payload)+sumLen, 0
	if x.header != nil {
		size, flag = size+4+len(x.header), headerBit
	}
	at := len(e.buf)
	b := binary.LittleEndian.AppendUint32(e.buf, uint32(size|flag))
	b = binary.LittleEndian.AppendUint64(b, x.seq)
	b = binary.LittleEndian.AppendUint64(b, uint64(x.ts))
	b = binary.LittleEndian.AppendUint16(b, uint16(len(x.subject)))
	b = append(b, x.subject...)
	if x.header != nil {
		b = binary.LittleEndian.AppendUint32(b, uint32(len(x.header)))
	}
	body := len(b)
	b = append(append(b, x.header...), x.payload...)
	e.hash.Reset()
	for _, part := range [][]byte{b[at+4 : at+20], x.subject, b[body:]} {
		_, _ = e.hash.Write(part) // a hash never fails to write
	}
	e.buf = e.hash.Sum(b)
}

// decode returns the records of an excerpt. They point into it.
func decode(stream string, records []byte) (out []rawRecord, err error) {
	var e encoder
	if err := e.startBlock(stream, 0); err != nil {
		return nil, err
	}
	if gaps := scan(records, e.hash, 0, func(x rawRecord) { out = append(out, x) }); len(gaps) > 0 {
		return nil, fmt.Errorf("an excerpt of %s does not verify: %s", stream, gaps[0].why)
	}
	return out, nil
}
