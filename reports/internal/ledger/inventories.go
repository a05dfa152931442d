package ledger

import (
	"cmp"
	"slices"
	"sort"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file says what the inventories of a stream show about its entries.
//
// During a fault, a deposed leader may answer. It lacks the newest messages, and still has removed ones. But it has
// stored all sequences up to its last one, so a gap below that counts at any time.

// isCurrent reports whether no deposed leader can have given an inventory.
func (s *Stream) isCurrent(v history.Inventory) bool {
	return v.Status == history.StreamFound && !s.Troubled(span(v.Asked, v.At))
}

// findMissedInInventories notes when an inventory first lacked each published entry.
func (s *Stream) findMissedInInventories() {
	if len(s.Inventories) == 0 {
		return
	}
	open := sortedBySequence(without(s.Entries, func(e *Entry) bool { return e.Link != nil || e.Present }))
	for _, v := range s.Inventories {
		if v.Status != history.StreamFound {
			continue
		}
		// An operator's restore may bring a message back.
		wasDue := func(e *Entry) bool { return e.To < v.Asked && !s.mayBeReplaced(span(e.From, v.At)) }
		lacking := open.take(1, v.First, wasDue)
		for _, gap := range v.Gaps {
			lacking = append(lacking, open.take(gap[0], gap[1]+1, wasDue)...)
		}
		if !s.othersMayHaveReplaced(lacking, v) {
			for _, e := range lacking {
				e.miss(v.At)
			}
		}
	}
}

// othersMayHaveReplaced reports whether messages that the record lacks can explain the absences that have no other
// reason. Each such message replaces those of one subject at most, unless it rolls up the whole stream.
func (s *Stream) othersMayHaveReplaced(lacking []*Entry, v history.Inventory) bool {
	rollsUp := s.Configs.Ever(since(0), func(c *streamConfig) bool { return c.AllowRollup })
	replaces := rollsUp || s.Configs.Ever(since(0), semantics.MaxPerSubject.On)
	if !replaces || !s.HasOtherWriters() {
		return false
	}
	subjects, oldest := map[string]bool{}, v.Last
	for _, e := range lacking {
		if s.Excuse(e, v.At) == NoReason {
			subjects[e.Subject], oldest = true, min(oldest, e.Seq)
		}
	}
	if len(subjects) == 0 {
		return false
	}
	isUnknown := func(seq uint64) bool {
		e := s.storedAt(seq, v.At)
		return e == nil || e.Unasked
	}
	if rollsUp && oldest < v.First && v.First <= v.Last && isUnknown(v.First) {
		return true
	}
	unexplained := len(subjects)
	for seq := oldest + 1; seq <= v.Last && unexplained > 0; seq++ {
		if isUnknown(seq) {
			unexplained--
		}
	}
	return unexplained == 0
}

// Outlived returns an inventory that has an entry although it must have expired.
func (s *Stream) Outlived(e *Entry) (history.Inventory, bool) {
	if len(s.Inventories) == 0 || e.rolledBack {
		return history.Inventory{}, false
	}
	due := s.expired(e)
	first := sort.Search(len(s.Inventories), func(i int) bool { return s.Inventories[i].Asked >= due })
	for _, v := range s.Inventories[first:] {
		if s.isCurrent(v) && s.Overdue(e, v.Asked) {
			return v, v.Holds(e.Seq) && !s.mayBeReplaced(span(e.From, v.At))
		}
	}
	return history.Inventory{}, false
}

// bySequence is entries in the order of their sequences.
type bySequence []*Entry

// sortedBySequence leaves out the entries without a sequence or a publish.
func sortedBySequence(entries []*Entry) bySequence {
	entries = without(entries, func(e *Entry) bool { return e.Seq == 0 || e.Op == nil })
	slices.SortStableFunc(entries, func(a, b *Entry) int { return cmp.Compare(a.Seq, b.Seq) })
	return entries
}

// take removes and returns the entries from one sequence to before another that fit.
func (all *bySequence) take(from, before uint64, fits func(*Entry) bool) (taken []*Entry) {
	index := func(seq uint64) int { return sort.Search(len(*all), func(i int) bool { return (*all)[i].Seq >= seq }) }
	first, end := index(from), index(max(from, before))
	var left []*Entry
	for _, e := range (*all)[first:end] {
		if fits(e) {
			taken = append(taken, e)
		} else {
			left = append(left, e)
		}
	}
	if len(taken) > 0 {
		*all = slices.Replace(*all, first, end, left...)
	}
	return taken
}
