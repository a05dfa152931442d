package store

import (
	"bytes"

	"github.com/unibus/unibus/sut/internal/mark"
)

// This file has the heuristics that tell a write torn by a power failure from corruption of synced data. A sector that
// never reached the disk reads as zeros, so they look for zeros that are aligned to sectors in a gap, which is a part
// of a block without a valid record.
//
// They look for zeros in block.stored, the bytes as they are in the file, because decryption would turn zeros into
// noise. A record's length comes from block.decoded.
//
// For example, the last record spans four sectors, and the third did not reach the disk:
//
//	| older records, header | payload | 0 0 0 0 0 0 0 | payload, checksum |
//	                 ^ g.off                                              ^ g.off+g.size

// sectorSize is the unit that a disk is assumed to write atomically, in bytes.
const sectorSize = 512

// lacksSectors reports whether g looks like a single torn write: it is the block's last record, and has zeros in place
// of whole sectors. A run of zeros that extends beyond the sector boundaries is taken for payload, and does not count.
func lacksSectors(block loadedBlock, g gap) bool {
	end := len(block.stored)
	allZero := func(from, to int) bool { return len(bytes.TrimLeft(block.stored[from:to], "\x00")) == 0 }
	if g.off+g.size != end { // valid records follow the gap
		return false
	}
	nextSector := min(g.off-g.off%sectorSize+sectorSize, end)
	if allZero(g.off, nextSector) {
		// The record's length is lost too. If the gap consists only of whole zeroed sectors, it may have held any
		// number of records, so it does not count.
		onlyWholeZeroedSectors := g.off%sectorSize == 0 && allZero(g.off, end)
		return !onlyWholeZeroedSectors
	}
	if size, _, _, ok := decodeLengths(block.decoded, g.off); ok && size != g.size { // more than one write is damaged
		return false
	}
	// Find each run of zeroed sectors, block.stored[from:to]. It counts if it reaches the end of the file, or if the
	// bytes on both sides of it are not zero.
	for from := nextSector; from < end; from += sectorSize {
		to := from
		for to < end && allZero(to, min(to+sectorSize, end)) {
			to += sectorSize
		}
		if to > from {
			reachesEnd := to >= end
			if reachesEnd || (block.stored[from-1] != 0 && block.stored[to] != 0) {
				return true
			}
		}
		from = to
	}
	return false
}

// isTornGroupCommit reports whether g may consist of sectors of the last group commit that never reached the disk. A
// group commit appends several records and syncs them with one fsync, so valid records may follow the gap. The gap must
// begin within [mark.MaxGroupCommitBytes] bytes of the block's end, and its first record must overlap a zeroed sector.
// A payload can contain such zeros too, so the caller must rule out that the record was synced.
func isTornGroupCommit(block loadedBlock, g gap) bool {
	if len(block.stored)-g.off > mark.MaxGroupCommitBytes {
		return false
	}
	size, _, _, framed := decodeLengths(block.decoded, g.off)
	if !framed {
		size = fixedHeaderLen // the length is unreadable, so consider only the fixed part of the record's header
	}
	firstSector := g.off - g.off%sectorSize
	recordEnd := g.off + min(size, g.size)
	for at := firstSector; at < recordEnd; at += sectorSize {
		// The first sector may begin with earlier, valid records, and the file may end within the last sector.
		from, to := max(at, g.off), min(at+sectorSize, len(block.stored))
		if len(bytes.TrimLeft(block.stored[from:to], "\x00")) == 0 {
			return true
		}
	}
	return false
}
