package ledger

import (
	"cmp"
	"maps"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file finds losses from sequence numbers alone, so it also covers writers that the history
// lacks. If a stream can remove only its oldest messages, its sequences must be contiguous: a
// stream that holds 4, 5 and 7 has lost 6.
//
// The sequences come from two sources. The read-back is the harness's read of the whole stream at the end of the run.
// An inventory is a leader's report, during the run, of which sequences the stream held.

// Holes yields the first sequence of each interior gap, with the time at which the gap was seen. It
// yields nothing if the stream may remove messages other than its oldest. A mirror inherits its
// origin's gaps, so a gap in a mirror counts only if the mirror held that sequence earlier.
func (s *Stream) Holes(yield func(seq uint64, at int64) bool) {
	if !s.removesOnlyOldest() {
		return
	}
	holes := s.holesInInventories()
	if !s.Configs.Ever(wholeRun, func(c *streamConfig) bool { return c.Mirror != nil }) {
		readBack, streamFirstSeq, readAt := s.ReadBackItems, s.ReadBack.First, s.ReadBack.At
		for i := 1; i < len(readBack); i++ {
			// A message below streamFirstSeq left the stream during the read-back, and the next ones may have too.
			if before := readBack[i-1].Seq; before >= streamFirstSeq && before+1 < readBack[i].Seq {
				holes[before+1] = cmp.Or(holes[before+1], readAt) // keep the earlier time from an inventory
			}
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(holes)) {
		if !yield(seq, holes[seq]) {
			return
		}
	}
}

// removesOnlyOldest reports whether every removal that the stream allows takes its oldest message.
func (s *Stream) removesOnlyOldest() bool {
	ageless := slices.ContainsFunc(s.Entries, func(e *Entry) bool { return e.ttl == forever })
	leavesHoles := func(c *streamConfig) bool {
		expiresAroundOne := ageless && c.MaxAge > 0 // a message with the TTL "never" outlives newer ones
		return c.RemovesOnAck() || c.AllowTTL || c.AllowRollup || c.MaxPerSubject > 0 || expiresAroundOne
	}
	// Recorded purges and message deletions can leave gaps, and after a reset (a stream deletion or a rollback)
	// sequences are reused.
	return len(s.purges)+len(s.resets()) == 0 && !s.Configs.Ever(wholeRun, leavesHoles)
}

// holesInInventories maps the first sequence of each gap to the time at which the gap appeared. It
// includes only sequences that the previous inventory held and no later inventory holds.
func (s *Stream) holesInInventories() map[uint64]int64 {
	holes := map[uint64]int64{}
	var previous history.Inventory
	for _, inventory := range s.Inventories {
		if !s.isCurrent(inventory) { // it found no stream, or may come from a deposed leader
			continue
		}
		maps.DeleteFunc(holes, func(seq uint64, _ int64) bool { return inventory.Holds(seq) })
		for _, gap := range inventory.Gaps {
			if firstMissing := gap[0]; previous.Holds(firstMissing) {
				holes[firstMissing] = inventory.At
			}
		}
		previous = inventory
	}
	return holes
}
