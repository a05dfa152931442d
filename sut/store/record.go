package store

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/minio/highwayhash"
)

// A record in a block, little endian:
//
//	length(4) sequence(8) timestamp(8) subject_length(2) subject [header_length(4) header] payload checksum(8)
//
// The length is that of the whole record. Its highest bit means that the record has a header. The
// checksum does not cover the three lengths. So a flipped bit in the subject's or the header's
// length moves the border between two fields, and the checksum still matches. Only a comparison
// with the Raft log or with another replica shows that.
const (
	fixedHeaderLen = 22
	sumLen         = 8
	minRecord      = fixedHeaderLen + sumLen
	maxRecord      = 32 << 20 // nats-server treats longer ones as corrupt

	headerBit    = 1 << 31 // in the length
	erasedBit    = 1 << 63 // in the sequence: the record is a placeholder without content
	tombstoneBit = 1 << 62 // in the sequence: the message with that sequence, here or in an earlier block, is deleted
	seqFlags     = erasedBit | tombstoneBit
)

// Limits of the search for the next valid record after a damaged one.
const (
	maxChain      = 64 // damaged records in a row whose lengths are used
	maxSeqJump    = 1 << 40
	minTime       = 100_000_000 * 1_000_000_000 // 1973, in nanoseconds: no server's clock is before that
	shortRecord   = 1 << 10                     // tried first
	mediumRecord  = 1 << 16                     // tried first if likely records follow
	followers     = 3
	resyncFactor  = 32      // bytes that the search may hash, as a multiple of the block's size
	resyncMinimum = 8 << 20 // the search may always hash this many bytes
)

// rawRecord is a record as it stands in a block. The slices point into the block.
type rawRecord struct {
	off, size int
	seq       uint64 // with its bits
	ts        int64
	subject   []byte
	header    []byte
	payload   []byte
}

// sequence returns the record's sequence without its flags.
func (r rawRecord) sequence() uint64 { return r.seq &^ seqFlags }

// isTombstone reports whether the record deletes the message with its sequence.
func (r rawRecord) isTombstone() bool { return r.seq&tombstoneBit != 0 }

// gap is a part of a block without a valid record.
type gap struct {
	off, size int
	seq       uint64 // likely sequence; 0 if unknown
	tombstone bool
	overrun   bool // the block ends before the record does
	why       string
}

// decodeLengths decodes the lengths of the record at off. ok is false if they are impossible.
func decodeLengths(buf []byte, off int) (size, subj int, header, ok bool) {
	if len(buf)-off < fixedHeaderLen {
		return 0, 0, false, false
	}
	l := binary.LittleEndian.Uint32(buf[off:])
	header = l&headerBit != 0
	size = int(l &^ headerBit)
	subj = int(binary.LittleEndian.Uint16(buf[off+20:]))
	need := subj + minRecord
	if header {
		need += 4
	}
	ok = size >= need && size <= maxRecord
	return size, subj, header, ok
}

// parse decodes and verifies the record at off. For a damaged one it returns the reason.
func parse(buf []byte, off int, h *highwayhash.Digest64) (r rawRecord, why string) {
	size, subj, header, ok := decodeLengths(buf, off)
	switch {
	case len(buf)-off < fixedHeaderLen:
		return rawRecord{}, "the block ends inside a record's header"
	case !ok:
		return rawRecord{}, "the record's length is impossible"
	case size > len(buf)-off:
		return rawRecord{}, "the block ends before the record does"
	}
	rec := buf[off : off+size]
	body := rec[fixedHeaderLen+subj : size-sumLen]
	if header {
		body = body[4:]
	}
	if h != nil && !verify(h, rec, subj, body) {
		return rawRecord{}, "the record's checksum is wrong"
	}
	r = rawRecord{
		off: off, size: size,
		seq:     binary.LittleEndian.Uint64(rec[4:]),
		ts:      int64(binary.LittleEndian.Uint64(rec[12:])),
		subject: rec[fixedHeaderLen : fixedHeaderLen+subj],
		payload: body,
	}
	if header {
		n := uint64(binary.LittleEndian.Uint32(rec[fixedHeaderLen+subj:]))
		if n > uint64(len(body)) {
			return rawRecord{}, "the header is longer than the record"
		}
		r.header, r.payload = body[:n], body[n:]
	}
	if slices.ContainsFunc(r.subject, endsSubject) {
		return rawRecord{}, "the subject is invalid"
	}
	return r, ""
}

func endsSubject(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' || c == 0 }

func verify(h *highwayhash.Digest64, rec []byte, subj int, body []byte) bool {
	var sum [sumLen]byte
	h.Reset()
	_, _ = h.Write(rec[4:20]) // a hash never fails to write
	_, _ = h.Write(rec[fixedHeaderLen : fixedHeaderLen+subj])
	_, _ = h.Write(body)
	return bytes.Equal(h.Sum(sum[:0]), rec[len(rec)-sumLen:])
}

// scan calls visit for every valid record of a block, in order, and returns the gaps between them.
// floor is the last sequence of the previous block. It limits the likely sequences of gaps.
func scan(buf []byte, h *highwayhash.Digest64, floor uint64, visit func(rawRecord)) []gap {
	s := scanner{buf: buf, hash: h, floor: floor, budget: max(resyncFactor*len(buf), resyncMinimum)}
	for off := 0; off < len(buf); {
		r, why := parse(buf, off, h)
		if why == "" {
			s.guessSequences(r.seq)
			s.note(r.seq)
			visit(r)
			off += r.size
			continue
		}
		off = s.skip(off, why)
	}
	s.guessSequences(0)
	return s.gaps
}

type scanner struct {
	buf    []byte
	hash   *highwayhash.Digest64
	budget int
	floor  uint64
	last   uint64 // sequence of the last valid message
	gaps   []gap
	open   int // index of the first gap after the last valid record
}

func (s *scanner) note(seq uint64) {
	if seq&tombstoneBit == 0 {
		s.last = max(s.last, seq&^seqFlags)
	}
}

// skip records the gap that begins at off. It returns the offset of the next valid record, or of
// the block's end.
func (s *scanner) skip(off int, why string) int {
	if next, ok := s.chain(off, why); ok {
		return next
	}
	next := s.resync(off + 1)
	size, _, _, ok := decodeLengths(s.buf, off)
	overrun := next == len(s.buf) && (len(s.buf)-off < fixedHeaderLen || ok && size > len(s.buf)-off)
	s.add(off, next-off, why, overrun)
	return next
}

// chain follows the lengths of damaged records. They are right if they lead to a valid record, or
// exactly to the block's end.
func (s *scanner) chain(off int, why string) (int, bool) {
	type step struct {
		off, size int
		why       string
	}
	var steps []step
	for at := off; len(steps) < maxChain; {
		size, _, _, ok := decodeLengths(s.buf, at)
		if !ok || size > len(s.buf)-at {
			return 0, false
		}
		steps = append(steps, step{at, size, why})
		at += size
		if at < len(s.buf) {
			if s.budget -= minRecord; s.budget < 0 {
				return 0, false
			}
			if _, why = parse(s.buf, at, s.hash); why != "" {
				continue
			}
		}
		for _, st := range steps {
			s.add(st.off, st.size, st.why, false)
		}
		return at, true
	}
	return 0, false
}

// resync searches for the next valid record byte by byte, within a budget. Verifying long records
// is expensive, so it first finds the next short one. Then it tries long records before that.
func (s *scanner) resync(from int) int {
	end := s.first(from, len(s.buf), func(off, size int) bool {
		return size <= shortRecord || size <= mediumRecord && s.followed(off+size)
	})
	return s.first(from, end, func(off, size int) bool {
		return size > shortRecord && off+size <= end && s.followed(off+size)
	})
}

// first returns the offset of the first valid record between from and end, or end. It verifies only
// records for which try returns true.
func (s *scanner) first(from, end int, try func(off, size int) bool) int {
	for off := from; off < end && s.budget > 0; off++ {
		size, ok := s.candidate(off)
		if !ok || !try(off, size) {
			continue
		}
		s.budget -= size
		if _, why := parse(s.buf, off, s.hash); why == "" {
			return off
		}
	}
	return end
}

func (s *scanner) candidate(off int) (size int, ok bool) {
	size, _, _, ok = decodeLengths(s.buf, off)
	return size, ok && size <= len(s.buf)-off && s.plausible(off)
}

// followed reports whether the block ends at off, or likely records follow there.
func (s *scanner) followed(off int) bool {
	for range followers {
		if off == len(s.buf) {
			return true
		}
		size, ok := s.candidate(off)
		if !ok {
			return false
		}
		off += size
	}
	return true
}

// plausible checks sequence and time, which is cheaper than the checksum.
func (s *scanner) plausible(off int) bool {
	seq := binary.LittleEndian.Uint64(s.buf[off+4:])
	if tomb := seq&tombstoneBit != 0; !tomb && seq&^seqFlags <= s.last {
		return false
	}
	ts := int64(binary.LittleEndian.Uint64(s.buf[off+12:]))
	return seq&^seqFlags < max(s.last, s.floor)+maxSeqJump && (ts == 0 || ts > minTime)
}

func (s *scanner) add(off, size int, why string, overrun bool) {
	g := gap{off: off, size: size, why: why, overrun: overrun}
	if len(s.buf)-off >= 12 {
		g.seq = binary.LittleEndian.Uint64(s.buf[off+4:])
		g.tombstone = g.seq&seqFlags == tombstoneBit
	}
	s.gaps = append(s.gaps, g)
}

// guessSequences sets the likely sequences of the last gaps. They lie between those of the
// neighbouring records. next is the sequence of the next valid record, or 0 at the end of the
// block.
func (s *scanner) guessSequences(next uint64) {
	if s.open == len(s.gaps) || next&tombstoneBit != 0 {
		return // a tombstone does not limit them; wait for the next message
	}
	next &^= seqFlags
	low := s.last
	if low == 0 && (next == 0 || s.floor < next) {
		low = s.floor
	}
	for i := s.open; i < len(s.gaps); i++ {
		g := &s.gaps[i]
		if g.tombstone && g.seq&^seqFlags <= s.last {
			g.seq &^= seqFlags
			continue
		}
		g.tombstone = false
		g.seq = guess(g.seq&^seqFlags, low, next)
		low = max(low, g.seq)
	}
	s.open = len(s.gaps)
}

func guess(seq, low, next uint64) uint64 {
	above := next == 0 || seq < next
	switch {
	case seq > low && above && (low == 0 || seq-low < maxSeqJump) && (low > 0 || next > 0 || seq < maxSeqJump):
		return seq
	case low > 0 && (next == 0 || low+1 < next):
		return low + 1
	case low == 0 && next > 1:
		return next - 1
	}
	return 0
}
