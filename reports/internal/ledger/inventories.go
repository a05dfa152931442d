package ledger

import (
	"cmp"
	"slices"
	"sort"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file uses a stream's inventories to find when messages (entries) went missing, or that they stayed too long. An
// inventory is a leader's report of which sequences the stream holds: First to Last, except for the Gaps. It was
// requested at the time Asked, and received at the time At.
//
// In an unstable period, the time around a fault or restart, an inventory may come from a deposed leader, which lacks
// the newest messages and may still have removed ones. That leader has stored every sequence up to its last one,
// though, so a missing message below that sequence is evidence at any time. The exceptions are that the stream may have
// been deleted in between, or that writers whom the history does not record may have replaced the message.

// isCurrent reports whether an inventory found the stream and cannot have come from a deposed
// leader.
func (s *Stream) isCurrent(v history.Inventory) bool {
	return v.Status == history.StreamFound && !s.Unstable(span(v.Asked, v.At))
}

// findMissedInInventories notes when an inventory first lacked each entry that was published directly to the stream,
// and was gone when the stream was read back at the end of the run.
func (s *Stream) findMissedInInventories() {
	if len(s.Inventories) == 0 {
		return
	}
	remaining := sortedBySequence(without(s.Entries, func(e *Entry) bool { return e.IsCopy() || e.InReadBack }))
	for _, v := range s.Inventories {
		if v.Status != history.StreamFound {
			continue
		}
		// A message's absence proves nothing if the stream may have been deleted since, because an operator's restore may
		// bring the message back.
		wasStored := func(e *Entry) bool { return e.Stored.To < v.Asked && !s.mayBeDeleted(span(e.Stored.From, v.At)) }
		lacking := remaining.take(1, v.First, wasStored) // everything below the first sequence
		for _, gap := range v.Gaps {
			// A gap includes both its ends, but take excludes its upper bound.
			lacking = append(lacking, remaining.take(gap[0], gap[1]+1, wasStored)...)
		}
		if !s.othersMayHaveReplaced(lacking, v) {
			for _, e := range lacking {
				e.markMissing(v.At)
			}
		}
	}
}

// othersMayHaveReplaced reports whether messages from unrecorded writers can explain the absences
// that have no other reason. Through max_msgs_per_subject or a rollup, each such message removes
// messages of at most one subject, unless it rolls up the whole stream.
func (s *Stream) othersMayHaveReplaced(lacking []*Entry, v history.Inventory) bool {
	rollsUp := s.Configs.Ever(wholeRun, func(c *streamConfig) bool { return c.AllowRollup })
	newMessagesEvict := rollsUp || s.Configs.Ever(wholeRun, semantics.MaxPerSubject.IsSet)
	if !newMessagesEvict || !s.HasOtherWriters() {
		return false
	}
	subjects := map[string]bool{}
	oldest := v.Last
	for _, e := range lacking {
		if s.AbsenceReason(e, v.At) == NoReason {
			subjects[e.Subject] = true
			oldest = min(oldest, e.Seq)
		}
	}
	if len(subjects) == 0 {
		return false
	}
	isUnknown := func(seq uint64) bool {
		e := s.entryWithSeqAt(seq, v.At)
		return e == nil || e.Unexplained // no recorded publish explains it
	}
	if rollsUp && oldest < v.First && v.First <= v.Last && isUnknown(v.First) {
		return true // the oldest remaining message may be another writer's rollup of the whole stream
	}
	// Otherwise each subject needs its own unknown message, stored after the oldest missing one.
	needed := len(subjects)
	for seq := oldest + 1; seq <= v.Last && needed > 0; seq++ {
		if isUnknown(seq) {
			needed--
		}
	}
	return needed == 0
}

// HeldAfterExpiry returns the first current inventory taken after an entry must have expired, and reports
// whether that inventory still holds the entry.
func (s *Stream) HeldAfterExpiry(e *Entry) (history.Inventory, bool) {
	if len(s.Inventories) == 0 || e.rolledBack { // after a rollback, another message may have the sequence
		return history.Inventory{}, false
	}
	due := s.expiredBy(e)
	first := sort.Search(len(s.Inventories), func(i int) bool { return s.Inventories[i].Asked >= due })
	for _, v := range s.Inventories[first:] {
		if s.isCurrent(v) && s.Overdue(e, v.Asked) {
			return v, v.Holds(e.Seq) && !s.mayBeDeleted(span(e.Stored.From, v.At))
		}
	}
	return history.Inventory{}, false
}

// bySequence is entries in the order of their sequences.
type bySequence []*Entry

// sortedBySequence returns the entries that have both a sequence and a publish, sorted by sequence.
func sortedBySequence(entries []*Entry) bySequence {
	entries = without(entries, func(e *Entry) bool { return e.Seq == 0 || e.Publish == nil })
	slices.SortStableFunc(entries, func(a, b *Entry) int { return cmp.Compare(a.Seq, b.Seq) })
	return entries
}

// take removes and returns the entries with a sequence in [from, before) that satisfy match.
func (list *bySequence) take(from, before uint64, match func(*Entry) bool) (taken []*Entry) {
	index := func(seq uint64) int {
		return sort.Search(len(*list), func(i int) bool { return (*list)[i].Seq >= seq })
	}
	first, end := index(from), index(max(from, before))
	var left []*Entry
	for _, e := range (*list)[first:end] {
		if match(e) {
			taken = append(taken, e)
		} else {
			left = append(left, e)
		}
	}
	if len(taken) > 0 {
		*list = slices.Replace(*list, first, end, left...)
	}
	return taken
}
