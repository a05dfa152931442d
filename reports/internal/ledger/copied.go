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
//
// A copy is a stream that mirrors or sources another stream, its origin, over a [Link]. It has an [Entry] for each
// origin message that a link may select. e.Origin is the same message in the origin, and e.selected says that the link
// had to copy it if the origin kept it long enough. The evidence is what clients read from the copy during the run:
// gets of its last message, lookups of the first message at or after a sequence, and inventories, which list the
// sequences that it holds.

// copyRetryDelay is how long a mirror or source may back off before it reconnects after a fault.
const copyRetryDelay = int64(2 * time.Minute)

// findRequiredCopies marks the entries that the copy had to store, by setting mustBeCopied and SurelyStored. Each
// link's entries must be in origin order.
func (s *Stream) findRequiredCopies() {
	if len(s.Links) == 0 {
		return
	}
	seenAt := s.confirmedCopyTimes()
	if len(s.resets()) > 0 { // the copy was deleted or rolled back, possibly after the reads
		clear(seenAt)
	}
	s.requirePassedCopies(seenAt)
	s.requirePromptCopies(seenAt)
	for _, e := range s.Entries {
		e.SurelyStored = e.SurelyStored || e.mustBeCopied
	}
}

// requirePassedCopies requires the entries that were seen in the copy, and those that their link has moved past. A link
// copies in order, so it has copied every message that the origin still had when a later one arrived.
func (s *Stream) requirePassedCopies(seenAt map[*Entry]int64) {
	laterSeenAt := map[*Link]int64{}
	for _, e := range slices.Backward(s.Entries) {
		passedBy := s.Final.At  // the clients have waited for the copy until then
		if e.OriginIndex >= 0 { // its position in the origin is known
			passedBy = min(cmp.Or(laterSeenAt[e.Link], passedBy), cmp.Or(seenAt[e], passedBy))
			laterSeenAt[e.Link] = passedBy
		}
		// The origin had to keep the message until KeptUntil, except for removal by consumers. InReadBack means that it
		// still had the message at the end of the run.
		availableInOrigin := e.selected && (e.Origin.KeptUntil > passedBy || e.Origin.InReadBack)
		e.mustBeCopied = seenAt[e] > 0 || availableInOrigin
	}
}

// requirePromptCopies requires the entries that the origin kept for [semantics.CopyLag], unless a fault came after the
// last sign that their link was connected.
func (s *Stream) requirePromptCopies(seenAt map[*Entry]int64) {
	connectedAt := map[*Link]int64{}
	for _, e := range s.Entries {
		if o := e.Origin; e.selected && o.KeptUntil-o.Stored.To > semantics.CopyLag {
			// An earlier fault matters for copyRetryDelay, or until the link has shown that it is connected again.
			lastConnected := min(connectedAt[e.Link], o.Stored.From)
			faultsMatterFrom := max(o.Stored.From-copyRetryDelay, lastConnected)
			e.mustBeCopied = e.mustBeCopied || !s.Unstable(span(faultsMatterFrom, o.Stored.To+semantics.CopyLag))
		}
		if at := seenAt[e]; at > 0 && at-e.Stored.From < semantics.CopyLag { // only a connected link copies promptly
			connectedAt[e.Link] = e.Stored.From
		}
	}
}

// confirmedCopyTimes returns, for each entry that reads show to have been copied, a time by which
// it was.
func (s *Stream) confirmedCopyTimes() map[*Entry]int64 {
	seenAt := map[*Entry]int64{}
	reads := []lastMessageRead{}
	for i := range s.History.Ops {
		op := &s.History.Ops[i]
		if op.Kind != history.Get || op.Target != s.Target || op.Outcome != history.OK {
			continue
		}
		if e := s.copyOf(op.Value); e != nil {
			seenAt[e] = cmp.Or(seenAt[e], op.Complete)
			reads = append(reads, lastMessageRead{Entry: e, read: op})
		}
	}
	if len(s.Links) == 1 && len(s.Inventories) > 0 {
		s.confirmBetweenReads(reads, seenAt)
	}
	return seenAt
}

// lastMessageRead is an entry that a read returned as the last message of a copy.
type lastMessageRead struct {
	*Entry
	read *history.Op
}

// confirmBetweenReads adds to seenAt the entries that a copy with a single link provably stored
// between two reads of its last message.
func (s *Stream) confirmBetweenReads(reads []lastMessageRead, seenAt map[*Entry]int64) {
	next := 1 // reads[next-1] and reads[next] are the reads on either side of e
	for _, e := range s.inOriginOrder()[s.Links[0]] {
		for next < len(reads) && reads[next].OriginIndex <= e.OriginIndex {
			next++
		}
		if next >= len(reads) {
			return
		}
		if e.selected && seenAt[e] == 0 {
			seenAt[e] = s.copiedBy(e, reads[next-1], reads[next])
		}
	}
}

// copiedBy returns a time by which the copy had stored e, which lies between the two reads before and after in origin
// order. It returns 0 if the history does not prove that e was stored.
func (s *Stream) copiedBy(e *Entry, before, after lastMessageRead) int64 {
	// Sequences from different incarnations of the origin cannot be compared.
	sameIncarnation := before.Origin.Incarnation == after.Origin.Incarnation
	if before.OriginIndex < 0 || before.OriginIndex > e.OriginIndex || !sameIncarnation {
		return 0
	}
	if s.Configs.Always(wholeRun, func(c *streamConfig) bool { return c.Mirror != nil }) {
		// A mirror keeps the origin's sequences, so the next inventory shows whether it stored e.
		readAt := after.read.Complete
		i := sort.Search(len(s.Inventories), func(i int) bool { return s.Inventories[i].Asked > readAt })
		if i < len(s.Inventories) && e.Origin.Incarnation == 0 && s.Inventories[i].Holds(e.Origin.Seq) {
			return readAt
		}
		return 0
	}
	// A source assigns its own sequences, so count instead. For example, if the origin advanced by 5, the
	// filters exclude 2 of those and the copy grew by 3, then the copy has all the others.
	onlyCopies := len(s.Writes) == 0 && !s.HasOtherWriters() &&
		s.Configs.Always(wholeRun, func(c *streamConfig) bool { return c.Mirror == nil })
	selectable := after.Origin.Seq - before.Origin.Seq - (after.filteredOut - before.filteredOut)
	if onlyCopies && after.read.Seq-before.read.Seq == selectable { // it grew by all that the link can have selected
		return after.read.Complete
	}
	return 0
}

// copyOf returns the entry of a copied message, or nil if the message can have been stored more
// than once.
func (s *Stream) copyOf(value string) *Entry {
	if same := s.ByValue[value]; len(same) == 1 && same[0].IsCopy() && same[0].AtMostOnce {
		return same[0]
	}
	return nil
}

// inOriginOrder returns for each link the entries whose order is known.
func (s *Stream) inOriginOrder() map[*Link][]*Entry {
	byLink := map[*Link][]*Entry{}
	for _, e := range s.Entries {
		if e.IsCopy() && e.OriginIndex >= 0 {
			byLink[e.Link] = append(byLink[e.Link], e)
		}
	}
	for _, entries := range byLink {
		slices.SortFunc(entries, func(a, b *Entry) int { return cmp.Compare(a.OriginIndex, b.OriginIndex) })
	}
	return byLink
}

// findMissedCopies sets missedAt where a lookup showed that an entry is not in the copy and will
// never arrive: the copy already had a later message, or the entry had left the origin too.
func (s *Stream) findMissedCopies() {
	if len(s.resets()) > 0 {
		return
	}
	// pending holds the entries that no lookup has missed yet. missedAt cannot tell that, because it may already hold the
	// later time at which the whole copy vanished.
	for _, pending := range s.inOriginOrder() {
		for op := range s.Lookups {
			first, end := s.passedOver(op, pending)
			stillPending := without(pending[first:end], func(e *Entry) bool {
				foundLater := op.Seq != 0
				longGoneFromOrigin := cmp.Or(e.Origin.missedAt, forever) < op.Invoke-semantics.CopyLag
				missed := foundLater || longGoneFromOrigin
				if missed {
					e.markMissing(min(op.Complete, s.ReadBack.At))
				}
				return missed
			})
			pending = slices.Replace(pending, first, end, stillPending...)
		}
	}
}

// passedOver returns the range [first, end) of a link's entries that a lookup would have returned
// instead of its result, had the copy held them.
func (s *Stream) passedOver(op *history.Op, entries []*Entry) (first, end int) {
	// originIndexOf returns the OriginIndex of a message, if it came over the same link and its order is known.
	originIndexOf := func(value string) (originIndex int, ok bool) {
		e := s.copyOf(value)
		if e == nil || e.OriginIndex < 0 || len(entries) == 0 || e.Link != entries[0].Link {
			return 0, false
		}
		return e.OriginIndex, true
	}
	positionOf := func(originIndex int) int {
		return sort.Search(len(entries), func(i int) bool { return entries[i].OriginIndex >= originIndex })
	}
	startSeq, precedingValue := op.Prev, op.After
	if startSeq > 1 { // the lookup did not start at the beginning, but after the message with precedingValue
		originIndex, ok := originIndexOf(precedingValue)
		if !ok {
			return len(entries), len(entries)
		}
		first = positionOf(originIndex + 1)
	}
	if op.Seq == 0 { // it found nothing
		return first, len(entries)
	}
	originIndex, ok := originIndexOf(op.Value)
	if !ok {
		return first, first
	}
	return first, max(first, positionOf(originIndex))
}

// copiesFitUntil returns, for each copied entry, the time until which a limit certainly had room for it.
// Most messages that a copy has removed were never seen at a sequence, so this uses the origin's
// order instead. The limit applies separately to each group.
func (s *Stream) copiesFitUntil(l semantics.Limit, limit int64, group func(*Entry) string) map[*Entry]int64 {
	if len(s.Links) == 0 || s.MayHold(history.Foreign) {
		return nil // not a copy, or unrecorded messages may take up any amount of room
	}
	until := map[*Entry]int64{}
	for link, ordered := range s.inOriginOrder() {
		room := limit
		for _, e := range s.Entries {
			if e.Link != link || e.OriginIndex < 0 || e.Subject == "" { // its position is unknown, so it always counts
				room -= s.weight(l, e.bytes)
			}
		}
		logs := map[string][]semantics.Held{}
		entries := map[string][]*Entry{}
		var storedFrom int64 // a link copies in order, so no message was stored before its predecessors
		for _, e := range ordered {
			g := group(e)
			storedFrom = max(storedFrom, e.Stored.From)
			until[e] = s.Final.At
			logs[g] = append(logs[g], semantics.Held{Span: since(storedFrom), Weight: s.weight(l, e.bytes)})
			entries[g] = append(entries[g], e)
		}
		for g, log := range logs {
			for i, t := range possibleEvictions(log, max(room, 0)) {
				until[entries[g][i]] = t
			}
		}
	}
	return until
}
