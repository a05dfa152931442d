package ledger

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides which messages a mirror or source had to copy, and when it was seen to lack
// them.
//
// A message that leaves the origin before the copy fetches it is legitimately missing. A selected
// message is therefore required only if the history shows that it was copied, if the origin still
// had it when a later message was copied or the run ended, or if the origin kept it for
// [semantics.CopyLag] while the link was undisturbed.

// copyRetry is how long a mirror or source may back off before it reconnects after a fault.
const copyRetry = int64(2 * time.Minute)

// findRequiredCopies sets mustBeCopied and Sure. Each link's entries must be in origin order.
func (s *Stream) findRequiredCopies() {
	if len(s.Links) == 0 {
		return
	}
	seen := s.confirmedCopyTimes()
	if len(s.resets()) > 0 { // the reads may be from an earlier incarnation
		clear(seen)
	}
	// A link copies in order, so it has copied every message that the origin still had when a later one arrived.
	passed := map[*Link]int64{}
	for _, e := range slices.Backward(s.Entries) {
		by := s.Last.At // the clients have waited for the copy until then
		if e.Rank >= 0 {
			by = min(cmp.Or(passed[e.Link], by), cmp.Or(seen[e], by))
			passed[e.Link] = by
		}
		e.mustBeCopied = seen[e] > 0 || e.selected && (e.Origin.Kept > by || e.Origin.Present)
	}
	// A link must also copy promptly, unless a fault came after the last sign that it was connected.
	connected := map[*Link]int64{}
	for _, e := range s.Entries {
		if o := e.Origin; e.selected && o.Kept-o.To > semantics.CopyLag {
			faultsMatterFrom := max(o.From-copyRetry, min(connected[e.Link], o.From))
			e.mustBeCopied = e.mustBeCopied || !s.Troubled(span(faultsMatterFrom, o.To+semantics.CopyLag))
		}
		if at := seen[e]; at > 0 && at-e.From < semantics.CopyLag {
			connected[e.Link] = e.From
		}
		e.Sure = e.Sure || e.mustBeCopied
	}
}

// confirmedCopyTimes returns, for each entry that reads show to have been copied, a time by which
// it was.
func (s *Stream) confirmedCopyTimes() map[*Entry]int64 {
	seen, ends := map[*Entry]int64{}, []copyEnd{}
	for i := range s.History.Ops {
		op := &s.History.Ops[i]
		if op.Kind != history.Get || op.Target != s.Target || op.Outcome != history.OK {
			continue
		}
		if e := s.copyOf(op.Value); e != nil {
			seen[e] = cmp.Or(seen[e], op.Complete)
			ends = append(ends, copyEnd{e, op})
		}
	}
	if len(s.Links) == 1 && len(s.Inventories) > 0 {
		s.confirmBetweenReads(ends, seen)
	}
	return seen
}

// copyEnd is an entry that a read returned as the last message of a copy.
type copyEnd struct {
	*Entry
	read *history.Op
}

// confirmBetweenReads adds to seen the entries that a copy with a single link provably stored
// between two reads of its last message.
func (s *Stream) confirmBetweenReads(ends []copyEnd, seen map[*Entry]int64) {
	next := 1
	for _, e := range s.inOriginOrder()[s.Links[0]] {
		for next < len(ends) && ends[next].Rank <= e.Rank {
			next++
		}
		if next >= len(ends) {
			return
		}
		if e.selected && seen[e] == 0 {
			seen[e] = s.copiedBy(e, ends[next-1], ends[next])
		}
	}
}

// copiedBy returns a time by which the copy had stored e, which lies between a and b in origin
// order. It returns 0 if the history does not prove that e was stored.
func (s *Stream) copiedBy(e *Entry, a, b copyEnd) int64 {
	if a.Rank < 0 || a.Rank > e.Rank || a.Origin.Epoch != b.Origin.Epoch {
		return 0
	}
	if s.Configs.Always(since(0), func(c *streamConfig) bool { return c.Mirror != nil }) { // same sequences
		i := sort.Search(len(s.Inventories), func(i int) bool { return s.Inventories[i].Asked > b.read.Complete })
		if i < len(s.Inventories) && e.Origin.Epoch == 0 && s.Inventories[i].Holds(e.Origin.Seq) {
			return b.read.Complete
		}
		return 0
	}
	onlyCopies := len(s.Writes) == 0 && !s.HasOtherWriters() &&
		s.Configs.Always(since(0), func(c *streamConfig) bool { return c.Mirror == nil })
	atMost := b.Origin.Seq - a.Origin.Seq - (b.filteredOut - a.filteredOut)
	if onlyCopies && b.read.Seq-a.read.Seq == atMost { // the copy grew by every message that the link can have selected
		return b.read.Complete
	}
	return 0
}

// copyOf returns the entry of a copied message, or nil if the message can have been stored more
// than once.
func (s *Stream) copyOf(value string) *Entry {
	if same := s.ByValue[value]; len(same) == 1 && same[0].Link != nil && same[0].Once {
		return same[0]
	}
	return nil
}

// inOriginOrder returns for each link the entries whose order is known.
func (s *Stream) inOriginOrder() map[*Link][]*Entry {
	byLink := map[*Link][]*Entry{}
	for _, e := range s.Entries {
		if e.Link != nil && e.Rank >= 0 {
			byLink[e.Link] = append(byLink[e.Link], e)
		}
	}
	for _, entries := range byLink {
		slices.SortFunc(entries, func(a, b *Entry) int { return cmp.Compare(a.Rank, b.Rank) })
	}
	return byLink
}

// findMissedCopies sets missedAt where a lookup showed that an entry is not in the copy and will
// never arrive: the copy already had a later message, or the entry had left the origin too.
func (s *Stream) findMissedCopies() {
	if len(s.resets()) > 0 {
		return
	}
	for _, open := range s.inOriginOrder() {
		for op := range s.Lookups {
			first, end := s.passedOver(op, open)
			mayCome := without(open[first:end], func(e *Entry) bool {
				if op.Seq != 0 || cmp.Or(e.Origin.missedAt, forever) < op.Invoke-semantics.CopyLag {
					e.missedAt = min(op.Complete, s.Drain.At)
				}
				return e.missedAt > 0
			})
			open = slices.Replace(open, first, end, mayCome...)
		}
	}
}

// passedOver returns the range [first, end) of a link's entries that a lookup would have returned
// instead of its result, had the copy held them.
func (s *Stream) passedOver(op *history.Op, entries []*Entry) (first, end int) {
	index := func(value string, offset, unknown int) int {
		e := s.copyOf(value)
		if e == nil || e.Rank < 0 || len(entries) == 0 || e.Link != entries[0].Link {
			return unknown
		}
		return sort.Search(len(entries), func(i int) bool { return entries[i].Rank >= e.Rank+offset })
	}
	if op.Prev > 1 {
		first = index(op.After, 1, len(entries))
	}
	if op.Seq == 0 {
		return first, len(entries)
	}
	return first, max(first, index(op.Value, 0, 0))
}

// roomUntil returns, for each copied entry, the time until which a limit certainly had room for it.
// Most messages that a copy has removed were never seen at a sequence, so this uses the origin's
// order instead. The limit applies separately to each group.
func (s *Stream) roomUntil(l semantics.Limit, limit int64, group func(*Entry) string) map[*Entry]int64 {
	if len(s.Links) == 0 || s.MayHold(history.Foreign) {
		return nil
	}
	until := map[*Entry]int64{}
	for link, ordered := range s.inOriginOrder() {
		room := limit
		for _, e := range s.Entries {
			if e.Link != link || e.Rank < 0 || e.Subject == "" { // its position is unknown, so it always counts
				room -= s.weight(l, e.bytes)
			}
		}
		logs, entries, stored := map[string][]semantics.Held{}, map[string][]*Entry{}, int64(0)
		for _, e := range ordered {
			g := group(e)
			stored = max(stored, e.From)
			until[e] = s.Last.At
			logs[g] = append(logs[g], semantics.Held{Span: since(stored), Weight: s.weight(l, e.bytes)})
			entries[g] = append(entries[g], e)
		}
		for g, log := range logs {
			for i, t := range displaced(log, max(room, 0)) {
				until[entries[g][i]] = t
			}
		}
	}
	return until
}
