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

// Holes yields the first sequence of each interior gap, with the time at which the gap was seen. It
// yields nothing if the stream may remove messages other than its oldest. A mirror inherits its
// origin's gaps, so a gap in a mirror counts only if the mirror held that sequence earlier.
func (s *Stream) Holes(yield func(seq uint64, at int64) bool) {
	if !s.removesOnlyOldest() {
		return
	}
	holes := s.holesInInventories()
	if !s.Configs.Ever(since(0), func(c *streamConfig) bool { return c.Mirror != nil }) {
		for i := 1; i < len(s.Items); i++ {
			if before := s.Items[i-1].Seq; before >= s.Drain.First && before+1 < s.Items[i].Seq {
				holes[before+1] = cmp.Or(holes[before+1], s.Drain.At)
			}
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(holes)) {
		if !yield(seq, holes[seq]) {
			return
		}
	}
}

func (s *Stream) removesOnlyOldest() bool {
	ageless := slices.ContainsFunc(s.Entries, func(e *Entry) bool { return e.ttl == forever })
	leavesHoles := func(c *streamConfig) bool {
		expiresAroundOne := ageless && c.MaxAge > 0
		return c.Consumes() || c.AllowTTL || c.AllowRollup || c.MaxPerSubject > 0 || expiresAroundOne
	}
	return len(s.purged)+len(s.resets()) == 0 && !s.Configs.Ever(since(0), leavesHoles)
}

// holesInInventories maps the first sequence of each gap to the time at which the gap appeared. It
// includes only sequences that the previous inventory held and no later inventory holds.
func (s *Stream) holesInInventories() map[uint64]int64 {
	holes := map[uint64]int64{}
	var before history.Inventory
	for _, v := range s.Inventories {
		if !s.isCurrent(v) {
			continue
		}
		maps.DeleteFunc(holes, func(seq uint64, _ int64) bool { return v.Holds(seq) })
		for _, gap := range v.Gaps {
			if before.Holds(gap[0]) {
				holes[gap[0]] = v.At
			}
		}
		before = v
	}
	return holes
}
