package ledger

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Entry is one message that a stream stored, or may have stored.
type Entry struct {
	Span // in which it was stored

	Value   string
	Subject string      // "" if it is unknown
	Seq     uint64      // 0 if no client saw it in this stream
	floor   uint64      // seq, or the least that it can be
	Epoch   int         // how often the stream had been deleted before
	ttl     int64       // of its own; 0 for none
	bytes   int         // at most, with subject and headers; 0 if they are unknown
	Op      *history.Op // that published it, here or to an origin; nil for none
	rollup  string      // as it was read back
	Once    bool        // no other attempt can have stored it again

	Sure    bool // the stream stored it; of a copy: the stream had to store it
	Unasked bool // neither a publish nor an origin explains it
	Present bool // it was read back

	Kept       int64  // until then nothing but its consumers can have removed it
	removedBy  Reason // what can from then on
	missed     int64  // when a client first missed it; 0 for no earlier than the last read-back
	Trimmed    int64  // as Kept, if the stream's first max_msgs_per_subject did not count either
	Limited    int64  // as Trimmed, without roll-ups
	gone       int64  // by then it has certainly been removed
	unseen     int64  // how many later sequences no client saw
	unseenFrom int64  // the earliest time at which one of those was stored
	replaced   int64  // by then max_msgs_per_subject newer messages were stored; 0 for never
	rolledBack bool   // see [Rollback.Took]
	outlasted  bool   // an older message was read back
	successor  *Entry // that got the same sequence later

	Link     *Link  // over which it was copied; nil for none
	Origin   *Entry // that it is a copy of
	Rank     int    // of origin in its stream; -1 if the record leaves that open
	leftOut  uint64 // as of its link, but only the sequences before origin
	selected bool   // its link had to copy it, if the origin kept it long enough
	owed     bool   // the origin did
}

// placement identifies an entry that a client saw.
type placement struct {
	value string
	seq   uint64
}

// Foreign reports whether a value stands for a message that no test client sent.
func Foreign(value string) bool { return strings.HasPrefix(value, history.Foreign) }

// Reader returns what was read back of a stream, or why that is no evidence.
type Reader func(*Stream) (history.Drain, []history.Item, error)

// Load finds the entries. Those of a stream that copies itself in a circle lack the second round.
func (s *Stream) Load(read Reader) error {
	if s.loaded {
		return s.err
	}
	s.loaded = true
	s.Drain, s.Items, s.err = read(s)
	if s.err != nil {
		return s.err
	}
	n := len(s.Items) // of most streams, about all entries
	s.ByValue, s.bySeq = make(map[string][]*Entry, n), make(map[placement]*Entry, n)
	s.Entries = make([]*Entry, 0, n)
	s.findWrites()
	s.findRollbacks()
	s.addPublished()
	if s.err = s.addCopied(read); s.err != nil {
		return s.err
	}
	s.addSeen()
	if s.App && len(s.resets()) == 0 {
		s.dateTestMessages()
	}
	s.sortEntries()
	s.findAnswers()
	for _, c := range s.Consumers {
		c.findBacklog()
	}
	s.findRemovals()
	s.findAbsences()
	return nil
}

func (s *Stream) add(e *Entry) *Entry {
	s.Entries = append(s.Entries, e)
	s.ByValue[e.Value] = append(s.ByValue[e.Value], e)
	if e.Seq != 0 {
		s.bySeq[placement{e.Value, e.Seq}] = e
	}
	return e
}

// addPublished adds an entry for each sequence that was acked, and one for each message of which
// only unknown outcomes are known.
func (s *Stream) addPublished() {
	attempts, ids := make(map[string][]*history.Op, len(s.Items)), make([]string, 0, len(s.Items))
	for _, op := range s.Writes {
		if op.Outcome == history.Failed {
			continue
		}
		if attempts[op.Value] = append(attempts[op.Value], op); len(attempts[op.Value]) == 1 {
			ids = append(ids, op.Value)
		}
	}
	for _, id := range ids {
		first := slices.MinFunc(attempts[id], func(a, b *history.Op) int { return cmp.Compare(a.Invoke, b.Invoke) })
		unknown := Entry{Span: since(first.Invoke), Value: id, ttl: ttlOf(first), Op: first, Once: len(attempts[id]) == 1,
			Subject: s.Stores(first.Key, since(first.Invoke))}
		unknown.bytes = s.grown(first.Bytes, false)
		for _, op := range attempts[id] {
			if op.NoID && op.Outcome == history.Unknown {
				e := unknown
				e.Op = op
				s.add(&e)
			}
			if op.Outcome == history.OK && op.Seq != 0 && s.bySeq[placement{id, op.Seq}] == nil {
				e := unknown
				e.To, e.Seq, e.Op, e.Sure = op.Complete, op.Seq, op, true
				e.Subject = s.Stores(op.Key, e.Span)
				s.add(&e)
			}
		}
		if s.ByValue[id] == nil {
			e := unknown                               // only this copy goes to the heap
			if first.Outcome == history.OK && e.Once { // the ack of an object has no sequence
				e.To = first.Complete
			}
			s.add(&e)
		}
	}
}

// ttlOf returns the TTL of a publish as the server counts it, in whole seconds.
func ttlOf(op *history.Op) int64 {
	switch {
	case op.TTL < 0:
		return forever
	case op.TTL > int64(time.Second):
		return op.TTL - op.TTL%int64(time.Second)
	}
	return op.TTL
}

// knowsTTL reports whether the record has the entry's own TTL, or shows that it has none.
func (e *Entry) knowsTTL() bool {
	if e.Op == nil {
		return false
	}
	ackedAsDuplicate := e.Op.Invoke == 0                  // to the application
	isSchedule := 0 < e.ttl && e.ttl < int64(time.Second) // it may go at once, or stay
	return !ackedAsDuplicate && !isSchedule
}

// Stores returns the subject of a message that arrived within a span; "" if that is unknown.
func (s *Stream) Stores(published string, within Span) string {
	var stored []string
	for _, v := range s.Configs {
		if v.Overlaps(within) && v.config != nil && published != "" {
			stored = append(stored, v.config.Stores(published))
		}
	}
	if stored = slices.Compact(stored); len(stored) != 1 {
		return ""
	}
	return stored[0]
}

// addSeen gives sequences to the entries that were delivered or read back.
func (s *Stream) addSeen() {
	for _, d := range s.History.Deliveries {
		if d.Target != s.Target || d.Value == "" {
			continue
		}
		if c := s.Consumers[d.Consumer]; s.App || c != nil && c.Read {
			s.place(d.Value, d.Key, d.Seq, d.At)
		}
	}
	for _, it := range s.Items {
		e := s.place(it.Value, it.Key, it.Seq, s.Drain.At)
		e.Present, e.bytes, e.rollup = true, cmp.Or(it.Bytes, e.bytes), it.Rollup
	}
}

// place returns the entry of a message that a client saw at a time.
func (s *Stream) place(value, subject string, seq uint64, at int64) *Entry {
	e, same := s.bySeq[placement{value, seq}], s.ByValue[value]
	if e == nil {
		if e = unplaced(same, subject); e == nil {
			e = s.add(&Entry{Span: since(0), Value: value, Unasked: true})
			if len(same) > 0 {
				e.From, e.ttl, e.bytes, e.Op = same[0].From, same[0].ttl, same[0].bytes, same[0].Op
			}
		}
		e.Seq, e.Sure, s.bySeq[placement{value, seq}] = seq, true, e
	}
	e.To, e.Subject = min(e.To, at), cmp.Or(e.Subject, subject)
	return e
}

// unplaced returns the first entry without a sequence, one of that subject if there is one.
func unplaced(entries []*Entry, subject string) (other *Entry) {
	for _, e := range entries {
		if e.Seq == 0 && (e.Subject == subject || e.Subject == "" || subject == "") {
			return e
		}
		if e.Seq == 0 && other == nil && !Foreign(e.Value) {
			other = e
		}
	}
	return other
}

// sortEntries puts an entry without a sequence behind the one that came before it over its link.
// One that was stored while the stream was deleted counts as a message of the new stream.
func (s *Stream) sortEntries() {
	resets, before := s.resets(), map[*Link]Entry{}
	for _, e := range s.Entries {
		e.floor = e.Seq
		for _, c := range resets {
			if c.From <= e.To {
				e.Epoch++
			}
		}
		if prev := before[e.Link]; e.Seq == 0 && e.Link != nil && e.Rank >= 0 && prev.Epoch == e.Epoch {
			e.floor = prev.Seq
		} else if e.Seq != 0 && e.Rank >= 0 {
			before[e.Link] = *e
		}
	}
	slices.SortStableFunc(s.Entries, func(a, b *Entry) int {
		return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.floor, b.floor))
	})
	for i := 1; i < len(s.Entries); i++ {
		a, b := s.Entries[i-1], s.Entries[i]
		if b.To < a.To {
			a, b = b, a
		}
		if a.Seq != 0 && a.Seq == b.Seq && a.Epoch == b.Epoch && !b.Unasked {
			a.successor = b
		}
	}
}

// ordered reports whether the record shows the place of an entry among those of all epochs.
func (s *Stream) ordered(e *Entry) bool {
	return e.Seq != 0 && !s.mayBeReplaced(e.Span)
}

// holds reports whether a message was read back, at any sequence.
func (s *Stream) holds(value string) bool {
	return slices.ContainsFunc(s.ByValue[value], func(e *Entry) bool { return e.Present })
}

// MayHold reports whether the stream may have a message that neither a publish nor an origin
// explains.
func (s *Stream) MayHold(value string) bool {
	return !strings.HasPrefix(value, history.Damaged) && (s.HasOtherWriters() || slices.ContainsFunc(s.Links,
		func(l *Link) bool { return l.Origin == nil || l.circle || l.Origin.MayHold(value) }))
}

// HasOtherWriters reports whether other clients, or the server itself, may write to the stream.
func (s *Stream) HasOtherWriters() bool {
	return s.Shared || s.Configs.Ever(since(0), func(c *streamConfig) bool { return c.AllowSchedule || c.MarkerTTL > 0 })
}

// MayRepeat reports whether the stream may have stored a message once for each of two attempts: it
// had no id, or the stream may have forgotten that.
func (s *Stream) MayRepeat(it history.Item) bool {
	attempts, n := span(forever, 0), 0
	for _, op := range s.Writes {
		if op.Value != it.Value || op.Outcome == history.Failed {
			continue
		}
		attempts, n = span(min(attempts.From, op.Invoke), max(attempts.To, op.Complete)), n+1
		if op.NoID {
			return !s.At(it.Value, it.Seq).Unasked
		}
		if op.Outcome == history.Unknown {
			attempts.To = max(attempts.To, op.Invoke+semantics.LateArrival)
		}
	}
	return n > 1 && (attempts.Overlaps(s.trouble.Clocks) ||
		!s.Configs.Always(attempts, func(c *streamConfig) bool { return c.Duplicates > attempts.To-attempts.From }))
}

// grown returns the most bytes that a message has once the stream has stored it; 0 if they are unknown.
func (s *Stream) grown(bytes int, copied bool) int {
	if bytes > 0 && (copied || s.Configs.Ever(since(0), func(c *streamConfig) bool { return c.Transform != nil })) {
		return bytes + sourceBytes
	}
	return bytes
}

// At returns the entry of a message that a client saw at a sequence, or nil.
func (s *Stream) At(value string, seq uint64) *Entry { return s.bySeq[placement{value, seq}] }

// item returns what was read back at a sequence, or the zero value.
func (s *Stream) item(seq uint64) history.Item {
	i, ok := slices.BinarySearchFunc(s.Items, seq, func(it history.Item, seq uint64) int {
		return cmp.Compare(it.Seq, seq)
	})
	if !ok {
		return history.Item{}
	}
	return s.Items[i]
}
