package store

import (
	"bytes"

	"github.com/unibus/unibus/sut/internal/mark"
)

// sectorSize is the most that a disk writes as a whole.
const sectorSize = 512

// lacksSectors reports whether a gap is the last record of a block, with zeros in place of whole sectors.
// Zeros in a payload do not count: they begin and end elsewhere.
func lacksSectors(l loaded, g gap) bool {
	end := len(l.stored)
	zeros := func(from, to int) bool { return len(bytes.TrimLeft(l.stored[from:to], "\x00")) == 0 }
	if g.off+g.size != end {
		return false
	}
	second := min(g.off-g.off%sectorSize+sectorSize, end)
	if zeros(g.off, second) { // with its length; whole sectors of zeros may have had any number of records
		return g.off%sectorSize != 0 || !zeros(g.off, end)
	}
	if size, _, _, ok := frame(l.buf, g.off); ok && size != g.size { // more than one write is damaged
		return false
	}
	for from := second; from < end; from += sectorSize {
		to := from
		for to < end && zeros(to, min(to+sectorSize, end)) {
			to += sectorSize
		}
		if to > from && (to >= end || l.stored[from-1] != 0 && l.stored[to] != 0) {
			return true
		}
		from = to
	}
	return false
}

// tearsGroup reports whether a gap can be sectors of the last group commit that never reached the disk. Payloads
// may be zeros. So it looks at the first record alone, where that cannot be: at its head and its checksum.
func tearsGroup(l loaded, g gap) bool {
	unwritten := func(at int) bool {
		first := at - at%sectorSize
		return at < len(l.stored) &&
			len(bytes.TrimLeft(l.stored[max(first, g.off):min(first+sectorSize, len(l.stored))], "\x00")) == 0
	}
	size, _, _, framed := frame(l.buf, g.off)
	switch {
	case len(l.stored)-g.off > mark.MaxGroup:
		return false
	case unwritten(g.off), unwritten(g.off + fixedLen):
		return true
	case !framed, size > g.size:
		return false
	}
	record := l
	record.stored = l.stored[:g.off+size]
	return unwritten(g.off+size-1) || lacksSectors(record, gap{off: g.off, size: size})
}
