package store

import "bytes"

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
