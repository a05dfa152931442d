package store

import (
	"cmp"
	"slices"
)

// A Hole is a damaged part of a copy. Only messages between After and Before can be missing in it.
type Hole struct {
	After  uint64 // the last sequence before the damage; 0 for none
	Before uint64 // the first readable sequence after it; 0 if the copy ends in the hole
	First  uint32 // the first damaged block
	Last   uint32 // the last one
}

// overlaps reports whether a message between the two sequences can be missing in the hole.
func (h Hole) overlaps(after, before uint64) bool {
	if h.Before > 0 {
		before = min(before, h.Before)
	}
	return max(after, h.After)+1 < before
}

// holes collects the holes of a copy from its blocks, in order.
type holes struct {
	all  []Hole
	last uint64 // the highest sequence so far
	open bool   // no message was found after the last hole yet
}

// block adds the next block. Damage that a crash can explain makes no hole, and neither does an
// incomplete record at the end of the last block.
func (h *holes) block(b *block, last bool) {
	var damaged []Damage
	for _, d := range b.damage {
		if !d.Crash && (d.Kind != Torn || !last) {
			damaged = append(damaged, d)
		}
	}
	slices.SortFunc(damaged, func(a, b Damage) int { return cmp.Compare(a.Offset, b.Offset) })
	all := slices.ContainsFunc(damaged, func(d Damage) bool { return d.Kind != Checksum && d.Kind != Torn })
	for _, r := range b.refs {
		for len(damaged) > 0 && (all || damaged[0].Offset < int64(r.off)) {
			h.damage(damaged[0])
			damaged = damaged[1:]
		}
		if h.open && !all { // else messages after this one may be missing, too
			h.all[len(h.all)-1].Before, h.open = r.seq, false
		}
		h.last = max(h.last, r.seq)
	}
	for _, d := range damaged {
		h.damage(d)
	}
	h.last = max(h.last, b.maxTombstoneSeq) // a deleted message has existed
}

func (h *holes) damage(d Damage) {
	if !h.open {
		h.all, h.open = append(h.all, Hole{After: h.last, First: d.Block}), true
	}
	x := &h.all[len(h.all)-1]
	x.Last = max(x.Last, d.Block)
}
