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

// tearsGroup reports whether a gap can be sectors of the last group commit that never reached the disk: its first
// record touches a sector of zeros. A payload can have those too, so the caller must rule out synced records.
func tearsGroup(l loaded, g gap) bool {
	if len(l.stored)-g.off > mark.MaxGroup {
		return false
	}
	size, _, _, framed := frame(l.buf, g.off)
	if !framed {
		size = fixedLen
	}
	for at := g.off - g.off%sectorSize; at < g.off+min(size, g.size); at += sectorSize {
		if len(bytes.TrimLeft(l.stored[max(at, g.off):min(at+sectorSize, len(l.stored))], "\x00")) == 0 {
			return true
		}
	}
	return false
}
