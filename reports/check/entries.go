package check

import (
	"cmp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// entry is one message that a stream stored, or may have stored.
type entry struct {
	Span // in which it was stored

	value   string
	subject string // "" if it is unknown
	seq     uint64 // 0 if no client saw it in this stream
	floor   uint64 // seq, or the least that it can be
	epoch   int    // how often the stream had been deleted before
	ttl     int64
	op      *history.Op // that published it, here or to an origin; nil for none
	once    bool        // no other attempt can have stored it again

	sure    bool  // the stream stored it; of a copy: the stream had to store it
	unasked bool  // neither a publish nor an origin explains it
	present bool  // it was read back
	kept    int64 // until then neither a limit nor an operator action can have removed it

	link   *link  // over which it was copied; nil for none
	origin *entry // that it is a copy of
	rank   int    // of origin in its stream; -1 if the record leaves that open
}

// placement identifies an entry that a client saw.
type placement struct {
	value string
	seq   uint64
}

// foreign reports whether a value stands for a message that no test client sent.
func foreign(value string) bool { return strings.HasPrefix(value, history.Foreign) }

// load finds the entries. Those of a stream that copies itself in a circle lack the second round.
func (s *streamModel) load() error {
	if s.loaded {
		return s.err
	}
	s.loaded = true
	switch {
	case s.first.Status != history.StreamFound:
		s.err = inconclusive(CodeUnanswered, "No node described %s at the start: %s", s.target, orDash(s.first.Err))
	case s.exists():
		s.rb, s.err = drainedStream(s.h, s.target)
	default:
		s.rb.drain.At = s.last.event.At
	}
	if s.err != nil {
		return s.err
	}
	n := len(s.rb.items) // of most streams, about all entries
	s.byValue, s.bySeq = make(map[string][]*entry, n), make(map[placement]*entry, n)
	s.entries = make([]*entry, 0, n)
	s.addPublished()
	if s.err = s.addCopied(); s.err != nil {
		return s.err
	}
	s.addSeen()
	s.sortEntries()
	s.findRemovals()
	return nil
}

func (s *streamModel) add(e *entry) *entry {
	s.entries = append(s.entries, e)
	s.byValue[e.value] = append(s.byValue[e.value], e)
	if e.seq != 0 {
		s.bySeq[placement{e.value, e.seq}] = e
	}
	return e
}

// addPublished adds an entry for each sequence that was acked, and one for each message of which
// only unknown outcomes are known.
func (s *streamModel) addPublished() {
	attempts, ids := make(map[string][]*history.Op, len(s.rb.items)), make([]string, 0, len(s.rb.items))
	for op := range operations(s.h, s.target, publishes...) {
		if op.Outcome == history.Failed {
			continue
		}
		if attempts[op.Value] = append(attempts[op.Value], op); len(attempts[op.Value]) == 1 {
			ids = append(ids, op.Value)
		}
	}
	for _, id := range ids {
		first := slices.MinFunc(attempts[id], func(a, b *history.Op) int { return cmp.Compare(a.Invoke, b.Invoke) })
		unknown := entry{Span: since(first.Invoke), value: id, ttl: first.TTL, op: first, once: len(attempts[id]) == 1,
			subject: s.stores(first.Key, since(first.Invoke))}
		for _, op := range attempts[id] {
			if op.Outcome == history.OK && s.bySeq[placement{id, op.Seq}] == nil {
				e := unknown
				e.To, e.seq, e.op, e.sure = op.Complete, op.Seq, op, true
				e.subject = s.stores(op.Key, e.Span)
				s.add(&e)
			}
		}
		if s.byValue[id] == nil {
			e := unknown // only this copy goes to the heap
			s.add(&e)
		}
	}
}

// stores returns the subject of a message that arrived within a span; "" if that is unknown.
func (s *streamModel) stores(published string, within Span) string {
	var stored []string
	for _, v := range s.configs {
		if v.overlaps(within) && v.config != nil && published != "" {
			stored = append(stored, v.config.Stores(published))
		}
	}
	if stored = slices.Compact(stored); len(stored) != 1 {
		return ""
	}
	return stored[0]
}

// addSeen gives sequences to the entries that were delivered or read back.
func (s *streamModel) addSeen() {
	for _, d := range s.h.Deliveries {
		if c := s.consumers[d.Consumer]; d.Target == s.target && c != nil && c.read && d.Value != "" {
			s.place(d.Value, d.Key, d.Seq, d.At)
		}
	}
	for _, it := range s.rb.items {
		s.place(it.Value, it.Key, it.Seq, s.rb.drain.At).present = true
	}
}

// place returns the entry of a message that a client saw at a time.
func (s *streamModel) place(value, subject string, seq uint64, at int64) *entry {
	e, same := s.bySeq[placement{value, seq}], s.byValue[value]
	if e == nil {
		if e = unplaced(same, subject); e == nil {
			e = s.add(&entry{Span: since(0), value: value, unasked: true})
			if len(same) > 0 {
				e.From, e.ttl, e.op = same[0].From, same[0].ttl, same[0].op
			}
		}
		e.seq, e.sure, s.bySeq[placement{value, seq}] = seq, true, e
	}
	e.To, e.subject = min(e.To, at), cmp.Or(e.subject, subject)
	return e
}

// unplaced returns the first entry without a sequence, one of that subject if there is one.
func unplaced(entries []*entry, subject string) (other *entry) {
	for _, e := range entries {
		if e.seq == 0 && !otherKey(e.subject, subject) {
			return e
		}
		if e.seq == 0 && other == nil && !foreign(e.value) {
			other = e
		}
	}
	return other
}

// sortEntries puts an entry without a sequence behind the one that came before it over its link.
// One that was stored while the stream was deleted counts as a message of the new stream.
func (s *streamModel) sortEntries() {
	resets, before := s.resets(), map[*link]entry{}
	for _, e := range s.entries {
		e.floor = e.seq
		for _, c := range resets {
			if c.From <= e.To {
				e.epoch++
			}
		}
		if prev := before[e.link]; e.seq == 0 && e.link != nil && e.rank >= 0 && prev.epoch == e.epoch {
			e.floor = prev.seq
		} else if e.seq != 0 && e.rank >= 0 {
			before[e.link] = *e
		}
	}
	slices.SortStableFunc(s.entries, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.floor, b.floor))
	})
}

// ordered reports whether the record shows the place of an entry among those of all epochs.
func (s *streamModel) ordered(e *entry) bool {
	return e.seq != 0 && !slices.ContainsFunc(s.changes, func(c history.Change) bool {
		return c.Kind == history.ChangeDeleted && s.effect(c).overlaps(e.Span)
	})
}

// holds reports whether a message was read back, at any sequence.
func (s *streamModel) holds(value string) bool {
	return slices.ContainsFunc(s.byValue[value], func(e *entry) bool { return e.present })
}

// mayHold reports whether the stream may have a message that neither a publish nor an origin
// explains.
func (s *streamModel) mayHold(value string) bool {
	return !strings.HasPrefix(value, "damaged:") && (s.hasOtherWriters() || slices.ContainsFunc(s.links,
		func(l *link) bool { return l.from == nil || l.circle || l.from.mayHold(value) }))
}

// hasOtherWriters reports whether other clients, or the server itself, may write to the stream.
func (s *streamModel) hasOtherWriters() bool {
	return s.Shared || s.configs.ever(since(0), func(c *streamConfig) bool { return c.AllowSchedule || c.MarkerTTL > 0 })
}

// place is where a witness about the entry is in the record.
func (e *entry) place() moment {
	if e.op != nil {
		return atOps(e.op)
	}
	return atTime(e.From)
}
