package ledger

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file builds a stream's entries from publishes, from the entries of its origins, and from
// what clients read. An entry starts with the widest bounds that its publish allows. It gets a
// sequence and narrower bounds when a publish ack, a delivery or the read-back shows the message.
//
// The checkers use the entries to decide whether a message was lost, duplicated or invented. Messages come from the
// harness's test clients or from the user's application. The read-back is the harness's read of the whole stream at the
// end of the run. A stream's origins are the streams that it mirrors or sources, each over one [Link], and a copy is a
// message that came from an origin. An incarnation is a stream's lifetime between two resets, that is, deletions or
// rollbacks.

// Entry is one message that a stream stored, or may have stored.
//
// For example, a publish to a stream with a max_age of 60s is sent at 10s and acked at 11s. Stored is then 10s to 11s.
// KeptUntil is about 70s, when the message may expire, and goneBy is a grace period after 71s, when it must have. If a
// lookup misses the message at 30s, missedAt is 30s. That is before KeptUntil, so the message is lost.
type Entry struct {
	Stored Span // the message was stored at some moment of this span

	Value       string      // identifies the message, whatever its sequence
	Subject     string      // "" if it is unknown
	Seq         uint64      // 0 if no client saw the message in this stream
	minSeq      uint64      // Seq, or a lower bound if Seq is unknown
	Incarnation int         // the number of resets before the message was stored
	ttl         int64       // per-message TTL; 0 for none, forever for "never"
	bytes       int         // upper bound on the size, with subject and headers; 0 if unknown
	Publish     *history.Op // the publish, to this stream or an origin; nil if unknown
	rollup      string      // the Nats-Rollup header in the read-back
	AtMostOnce  bool        // no retry can have stored the message a second time

	SurelyStored bool // the stream certainly stored the message, or had to copy it from an origin
	Unexplained  bool // a client saw the message, but no publish or origin explains it
	InReadBack   bool // the message is in the read-back

	// Before the time KeptUntil, only consumers can have removed the message. From then on, removalReason may have.
	// It is forever if nothing else can remove the message.
	KeptUntil     int64
	removalReason Reason
	// TrimmableAt is like KeptUntil, but ignores the stream's initial max_msgs_per_subject. For a key-value
	// bucket, that limit is the history length, which the bucket's checkers allow for themselves.
	TrimmableAt              int64
	TrimmableWithoutRollupAt int64 // like TrimmableAt, but also ignoring rollups

	missedAt         int64  // when it was first seen to be missing; 0 if not before the read-back
	goneBy           int64  // when the message had certainly been removed; forever if unknown
	laterUnseenCount int64  // the number of later sequences that no client saw
	unseenFrom       int64  // the earliest time at which one of those sequences was stored
	supersededAt     int64  // when max_msgs_per_subject newer messages had been stored; 0 for never
	rolledBack       bool   // a [Rollback] discarded its sequence
	olderSurvived    bool   // an older message of the same incarnation is in the read-back
	successor        *Entry // the entry that later got the same sequence, or nil

	Link         *Link  // the link that the message was copied over; nil if it is not a copy
	Origin       *Entry // the corresponding entry of the origin
	OriginIndex  int    // the index of Origin in its stream's entries; -1 if the order is unknown
	filteredOut  uint64 // the number of sequences before Origin that the link certainly skips
	selected     bool   // the link had to copy the message if the origin kept it long enough
	mustBeCopied bool   // selected and kept long enough, or known to have been copied
}

// IsCopy reports whether the message came from another stream, through a mirror or source.
func (e *Entry) IsCopy() bool { return e.Link != nil }

// valueAndSeq identifies an entry that a client saw.
type valueAndSeq struct {
	value string
	seq   uint64
}

// IsForeign reports whether a value stands for a message that no test client sent.
func IsForeign(value string) bool { return strings.HasPrefix(value, history.Foreign) }

// ReadBackFunc returns a stream's read-back, or an error if the read-back cannot be used as evidence.
type ReadBackFunc func(*Stream) (history.Drain, []history.Item, error)

// Load builds the entries of the stream and of its origins, and derives their bounds. Later calls
// return the first result. If streams copy each other in a cycle, messages are followed around the
// cycle only once.
func (s *Stream) Load(read ReadBackFunc) error {
	if s.loaded {
		return s.err
	}
	s.loaded = true
	s.ReadBack, s.ReadBackItems, s.err = read(s)
	if s.err != nil {
		return s.err
	}
	n := len(s.ReadBackItems) // a capacity hint: most entries are usually read back
	s.ByValue = make(map[string][]*Entry, n)
	s.byValueAndSeq = make(map[valueAndSeq]*Entry, n)
	s.Entries = make([]*Entry, 0, n)
	s.findWrites()
	s.findRollbacks()
	s.addPublished()
	if s.err = s.addCopied(read); s.err != nil {
		return s.err
	}
	s.addSeen()
	// s.App marks the view of the stream that is built from the application's traffic. setTestMessageTimes matches
	// messages by sequence, which is ambiguous after a reset.
	if s.App && len(s.resets()) == 0 {
		s.setTestMessageTimes()
	}
	s.sortEntries()
	s.findSuccessors()
	s.findResponses()
	for _, c := range s.Consumers {
		c.findBacklog()
	}
	s.findRemovals()
	s.findAbsences()
	return nil
}

// add appends an entry to the stream, indexes it, and returns it.
func (s *Stream) add(e *Entry) *Entry {
	s.Entries = append(s.Entries, e)
	s.ByValue[e.Value] = append(s.ByValue[e.Value], e)
	if e.Seq != 0 {
		s.byValueAndSeq[valueAndSeq{e.Value, e.Seq}] = e
	}
	return e
}

// addPublished adds an entry for each acked sequence, and one for each message that has no acked
// sequence but may have been stored. An attempt without a message ID cannot be deduplicated, so it
// gets its own entry if its outcome is unknown.
func (s *Stream) addPublished() {
	attempts := make(map[string][]*history.Op, len(s.ReadBackItems))
	ids := make([]string, 0, len(s.ReadBackItems))
	for _, op := range s.Writes {
		if op.Outcome == history.Failed { // certainly not stored, unlike Unknown, as after a timeout
			continue
		}
		if attempts[op.Value] = append(attempts[op.Value], op); len(attempts[op.Value]) == 1 {
			ids = append(ids, op.Value)
		}
	}
	for _, id := range ids {
		s.addMessage(id, attempts[id])
	}
}

// addMessage adds the entries of one message, given its publish attempts that did not certainly fail.
func (s *Stream) addMessage(value string, attempts []*history.Op) {
	first := slices.MinFunc(attempts, func(a, b *history.Op) int { return cmp.Compare(a.Invoke, b.Invoke) })
	afterFirstSent, publishedSubject := since(first.Invoke), first.Key
	template := Entry{
		Stored:     afterFirstSent,
		Value:      value,
		Subject:    s.StoredSubject(publishedSubject, afterFirstSent),
		ttl:        ttlOf(first),
		bytes:      s.maxStoredSize(first.Bytes, false /* copied */),
		Publish:    first,
		AtMostOnce: len(attempts) == 1,
	}
	for _, op := range attempts {
		if op.NoID && op.Outcome == history.Unknown { // NoID: sent without a Nats-Msg-Id
			e := template
			e.Publish = op
			s.add(&e)
		}
		if op.Outcome == history.OK && op.Seq != 0 && s.EntryAt(value, op.Seq) == nil {
			e := template
			e.Stored.To = op.Complete
			e.Seq = op.Seq
			e.Publish = op
			e.SurelyStored = true
			e.Subject = s.StoredSubject(op.Key, e.Stored)
			s.add(&e)
		}
	}
	if s.ByValue[value] == nil {
		e := template                                    // only this copy goes to the heap
		if first.Outcome == history.OK && e.AtMostOnce { // an object store's ack has no sequence
			e.Stored.To = first.Complete
		}
		s.add(&e)
	}
}

// ttlOf returns the TTL of a publish as the server counts it, in whole seconds.
func ttlOf(op *history.Op) int64 {
	switch {
	case op.TTL < 0: // "never"
		return forever
	case op.TTL > int64(time.Second):
		return op.TTL - op.TTL%int64(time.Second)
	}
	return op.TTL
}

// knowsTTL reports whether the history shows the entry's per-message TTL, or that it has none.
func (e *Entry) knowsTTL() bool {
	if e.Publish == nil {
		return false
	}
	ackedAsDuplicate := e.Publish.Invoke == 0 // appWrite marks a duplicate ack this way
	// A Nats-Schedule message is recorded with a TTL of 1 ns. It may be removed at once, or stay.
	isSchedule := 0 < e.ttl && e.ttl < int64(time.Second)
	return !ackedAsDuplicate && !isSchedule
}

// StoredSubject returns the subject, after any subject transform, under which the stream stored a message
// that arrived within a span. It returns "" if the possible configurations disagree or the subject
// is unknown.
func (s *Stream) StoredSubject(published string, within Span) string {
	var stored []string
	for _, v := range s.Configs {
		if v.Overlaps(within) && v.config != nil && published != "" {
			stored = append(stored, v.config.StoredSubject(published))
		}
	}
	if stored = slices.Compact(stored); len(stored) != 1 {
		return ""
	}
	return stored[0]
}

// addSeen assigns sequences to the entries that were delivered or read back.
func (s *Stream) addSeen() {
	for _, d := range s.History.Deliveries {
		if d.Target != s.Target || d.Value == "" {
			continue
		}
		if c := s.Consumers[d.Consumer]; s.App || c != nil && c.OnlyTestReaders {
			s.recordSighting(d.Value, d.Key, d.Seq, d.At)
		}
	}
	for _, it := range s.ReadBackItems {
		e := s.recordSighting(it.Value, it.Key, it.Seq, s.ReadBack.At)
		e.InReadBack = true
		e.bytes = cmp.Or(it.Bytes, e.bytes)
		e.rollup = it.Rollup
	}
}

// recordSighting records that a client saw a message at seq at the given time, and returns the message's
// entry. It adds an Unexplained entry if no existing entry can be that message.
func (s *Stream) recordSighting(value, subject string, seq uint64, at int64) *Entry {
	e := s.byValueAndSeq[valueAndSeq{value, seq}]
	sameValue := s.ByValue[value]
	if e == nil {
		if e = entryWithoutSeq(sameValue, subject); e == nil {
			e = s.add(&Entry{Stored: wholeRun, Value: value, Unexplained: true})
			if len(sameValue) > 0 { // a second instance of a known message
				e.Stored.From = sameValue[0].Stored.From
				e.ttl = sameValue[0].ttl
				e.bytes = sameValue[0].bytes
				e.Publish = sameValue[0].Publish
			}
		}
		e.Seq = seq
		e.SurelyStored = true
		s.byValueAndSeq[valueAndSeq{value, seq}] = e
	}
	e.Stored.To = min(e.Stored.To, at)
	e.Subject = cmp.Or(e.Subject, subject)
	return e
}

// entryWithoutSeq returns the first entry that has no sequence and may have the subject. Failing that, it returns the
// first entry without a sequence whose message a test client sent, or nil.
func entryWithoutSeq(entries []*Entry, subject string) (fallback *Entry) {
	for _, e := range entries {
		if e.Seq == 0 && (e.Subject == subject || e.Subject == "" || subject == "") {
			return e
		}
		if e.Seq == 0 && fallback == nil && !IsForeign(e.Value) {
			fallback = e
		}
	}
	return fallback
}

// sortEntries sorts the entries by incarnation and sequence, and sets Incarnation and minSeq.
// A copied entry without a sequence follows the previous entry of its link. An entry that may have
// been stored during a reset is assigned to the new incarnation.
func (s *Stream) sortEntries() {
	resets := s.resets()
	lastWithSeq := map[*Link]Entry{} // for each link, the latest entry whose sequence is known
	for _, e := range s.Entries {
		e.minSeq = e.Seq
		for _, c := range resets {
			if c.From <= e.Stored.To {
				e.Incarnation++
			}
		}
		unseenCopyInOrder := e.Seq == 0 && e.IsCopy() && e.OriginIndex >= 0
		if prev := lastWithSeq[e.Link]; unseenCopyInOrder && prev.Incarnation == e.Incarnation {
			e.minSeq = prev.Seq
		} else if e.Seq != 0 && e.OriginIndex >= 0 {
			lastWithSeq[e.Link] = *e
		}
	}
	slices.SortStableFunc(s.Entries, func(a, b *Entry) int {
		return cmp.Or(cmp.Compare(a.Incarnation, b.Incarnation), cmp.Compare(a.minSeq, b.minSeq))
	})
}

// findSuccessors links each entry to the one that later got its sequence. The entries must be sorted, so that the two
// are adjacent.
func (s *Stream) findSuccessors() {
	for i := 1; i < len(s.Entries); i++ {
		a, b := s.Entries[i-1], s.Entries[i]
		if b.Stored.To < a.Stored.To {
			a, b = b, a
		}
		if a.Seq != 0 && a.Seq == b.Seq && a.Incarnation == b.Incarnation && !b.Unexplained {
			a.successor = b
		}
	}
}

// hasKnownPosition reports whether both the sequence and the incarnation of an entry are certain.
func (s *Stream) hasKnownPosition(e *Entry) bool {
	return e.Seq != 0 && !s.mayBeDeleted(e.Stored)
}

// holds reports whether a message was read back, at any sequence.
func (s *Stream) holds(value string) bool {
	return slices.ContainsFunc(s.ByValue[value], func(e *Entry) bool { return e.InReadBack })
}

// MayHold reports whether the stream may have a message that neither a publish nor an origin
// explains.
func (s *Stream) MayHold(value string) bool {
	if strings.HasPrefix(value, history.Damaged) {
		return false // a corrupted test message is never legitimate
	}
	return s.HasOtherWriters() || slices.ContainsFunc(s.Links, func(l *Link) bool {
		originIncomplete := l.Origin == nil || l.cyclic
		return originIncomplete || l.Origin.MayHold(value)
	})
}

// HasOtherWriters reports whether clients that the history does not record (s.Shared), or the server itself, may write
// to the stream.
func (s *Stream) HasOtherWriters() bool {
	return s.Shared || s.Configs.Ever(wholeRun, func(c *streamConfig) bool { return c.AllowSchedule || c.MarkerTTL > 0 })
}

// MayRepeat reports whether retries may legitimately have stored a message twice: it had no message
// ID, or the duplicate window may have expired between the attempts.
func (s *Stream) MayRepeat(it history.Item) bool {
	attempts := span(forever, 0) // empty at first; grows to cover every attempt
	n := 0
	for _, op := range s.Writes {
		if op.Value != it.Value || op.Outcome == history.Failed {
			continue
		}
		attempts = span(min(attempts.From, op.Invoke), max(attempts.To, op.Complete))
		n++
		if op.NoID {
			// addPublished gave each such attempt its own entry, so only a duplicate beyond those is illegitimate.
			return !s.EntryAt(it.Value, it.Seq).Unexplained
		}
		if op.Outcome == history.Unknown {
			// An attempt without an answer may have reached the server long after the client gave up.
			attempts.To = max(attempts.To, op.Invoke+semantics.LateArrival)
		}
	}
	windowCoversAttempts := func(c *streamConfig) bool { return c.DuplicateWindow > attempts.To-attempts.From }
	// A clock fault can end the duplicate window early.
	return n > 1 && (attempts.Overlaps(s.unstable.ClockFaults) || !s.Configs.Always(attempts, windowCoversAttempts))
}

// maxStoredSize returns an upper bound on a message's size after a source or a subject transform
// has modified it, or 0 if the size is unknown.
func (s *Stream) maxStoredSize(bytes int, copied bool) int {
	if bytes > 0 && (copied || s.Configs.Ever(wholeRun, func(c *streamConfig) bool { return c.Transform != nil })) {
		return bytes + maxAddedBytes
	}
	return bytes
}

// EntryAt returns the entry of a message that a client saw at a sequence, or nil.
func (s *Stream) EntryAt(value string, seq uint64) *Entry {
	return s.byValueAndSeq[valueAndSeq{value, seq}]
}

// item returns what was read back at a sequence, or the zero value.
func (s *Stream) item(seq uint64) history.Item {
	i, ok := slices.BinarySearchFunc(s.ReadBackItems, seq, func(it history.Item, seq uint64) int {
		return cmp.Compare(it.Seq, seq)
	})
	if !ok {
		return history.Item{}
	}
	return s.ReadBackItems[i]
}
