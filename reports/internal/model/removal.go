package model

import (
	"errors"
	"slices"
	"strconv"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// purge is the request of one.
type purge struct {
	Filter string `json:"filter"`
	Seq    uint64 `json:"seq"`
	Keep   int    `json:"keep"`
}

// findRemovals finds when each entry may and must have been removed. It comes after the removals by
// consumers and schedules.
//
// A limit removes an entry if enough newer ones are present. "May" counts those that may be
// present, and "must" those that are. A newer entry that the same limit has removed still counts
// for "must", because that limit takes the oldest first. This fixes the order of the steps.
func (s *stream) findRemovals() {
	for _, e := range s.entries {
		if e.was != nil {
			e.mayRemove(since(e.was.excused))
		}
	}
	for _, c := range s.all() {
		switch {
		case c.effect == no:
		case c.api == apiPurge:
			s.purge(c)
		case c.api == apiMsgDelete:
			s.deleteMessage(c)
		}
	}
	s.expire()
	s.rollUp()
	for _, r := range s.reads {
		s.noteAbsences(r)
	}
	s.limitSubjects()
	for _, l := range []limit{semantics.MaxMsgs, semantics.MaxBytes} {
		s.mustDisplace(s.entries, l)
	}
	for _, l := range []limit{semantics.MaxMsgs, semantics.MaxBytes} {
		s.mayDisplace(s.entries, l)
	}
	for _, c := range s.calls {
		if c.api == apiPurge && c.effect == yes {
			s.purgeAllBut(c)
		}
	}
}

func (s *stream) purge(c *call) {
	r, understood := request[purge](c)
	if !semantics.WellFormed(r.Filter) {
		r.Filter, understood = "", false
	}
	newer := 0
	for _, e := range slices.Backward(s.entries) {
		if c.latest < e.stored.From || !e.mayMatch(r.Filter) || r.Seq > 0 && e.seq >= r.Seq {
			continue
		}
		if newer >= r.Keep || s.open <= c.latest {
			e.mayRemove(span(c.From, c.spread))
		}
		if e.may(c.window()) {
			newer++
		}
		if understood && r.Keep == 0 && e.matches(r.Filter) && e.stored.Before(c.Span) {
			e.gone(c.To, "a purge")
		}
	}
}

// purgeAllBut notes what a confirmed purge that keeps some messages has certainly removed.
func (s *stream) purgeAllBut(c *call) {
	r, _ := request[purge](c)
	if r.Keep <= 0 || !semantics.WellFormed(r.Filter) {
		return
	}
	newer := 0
	for _, e := range slices.Backward(s.entries) {
		if !e.matches(r.Filter) || !e.stored.Before(c.Span) {
			continue
		}
		if newer >= r.Keep {
			e.gone(c.To, "a purge with keep")
		} else if e.must(c.Span) {
			newer++
		}
	}
}

// named returns the entry that a request to delete a message names, or nil.
func (s *stream) named(c *call) *entry {
	r, _ := request[struct{ Seq uint64 }](c)
	return s.entry(r.Seq)
}

func (s *stream) deleteMessage(c *call) {
	if e := s.named(c); e != nil && e.stored.From <= c.latest {
		e.mayRemove(span(c.From, c.spread))
		e.gone(c.To, "its deletion")
	}
}

// overflows reports whether the value of Nats-TTL is a number that is too large to be a time. Servers
// may refuse it, or take it for any other.
func overflows(ttl string) bool {
	_, err := strconv.ParseUint(ttl, 10, 32)
	return errors.Is(err, strconv.ErrRange)
}

// overdue returns a hint if a message is older than its stream allows. It may have expired and come back.
func (s *stream) overdue(e *entry, at int64) string {
	ttl, _ := semantics.ParseTTL(e.Get(headerTTL))
	if later(e.stored.To, s.configs.at(forever).Life(ttl).Most) < at {
		return " It has outlived its expiry."
	}
	return ""
}

func (s *stream) expire() {
	for _, e := range s.entries {
		ttl, _ := semantics.ParseTTL(e.Get(headerTTL))
		for _, v := range s.configs {
			life, born := v.value.Life(ttl), e.stored.From
			if v.value.Mirror != nil || e.by == nil && s.inherits {
				born = 0 // it has kept its timestamp
			}
			if (!e.hasHeaders() || overflows(e.Get(headerTTL))) && v.value.AllowTTL {
				life = bounds(0, forever)
			}
			if life.Least == forever || v.until < e.stored.From {
				continue
			}
			if from := s.faults.Expires(born, life.Least); from <= v.until {
				e.mayRemove(span(max(from, v.set.From), v.until))
			}
			due := max(later(e.stored.To, life.Most), v.set.To)
			grace := s.trouble.FirstGap(due, semantics.ExpiryGrace) // timers begin anew with a restart or a new leader
			if grace.Before(s.clocks) &&
				s.configs.always(grace, func(c *streamConfig) bool { return c.Life(ttl).Most <= life.Most }) {
				e.gone(grace.To, "its expiry")
				freesRoom := s.trouble.FirstGap(due, semantics.ExpiredTakesRoom).To
				e.expires = span(min(e.expires.From, due), min(e.expires.To, freesRoom))
			}
		}
	}
}

// rollUp removes what messages with the header Nats-Rollup replace.
func (s *stream) rollUp() {
	allows := func(c *streamConfig) bool { return c.AllowRollup && !c.DenyPurge }
	if !s.configs.ever(since(0), allows) && !s.imports(headerRollup) {
		return
	}
	// Copies and delete markers can be roll-ups that no client sent or saw.
	unrecorded := func(l *link) bool { return s.inherits || len(l.lives) == 0 }
	makes := s.imports(headerRollup) || slices.ContainsFunc(s.links(), unrecorded) ||
		s.configs.ever(always, func(c *streamConfig) bool { return c.MarkerTTL > 0 })
	exposed := s.exposedToRollUps()
	for i, next := range s.entries {
		filter, rolls := semantics.RollUpFilter(next.Get(headerRollup), next.Subject)
		hidden := makes && !next.hasHeaders()
		if !rolls && !hidden {
			continue
		}
		certain := rolls && next.Subject != "" && s.configs.always(next.stored, allows)
		for _, e := range s.entries[:i] {
			if e.mayMatch(filter) && (rolls || exposed[e] <= next.stored.To) {
				e.mayDisplace(next.stored, next.seq)
			}
			if certain && e.matches(filter) {
				e.gone(next.stored.To, "a roll-up")
			}
		}
	}
	for _, e := range s.entries {
		if makes {
			e.mayRemove(since(max(s.open, exposed[e])))
		}
		for _, c := range s.unplaced {
			filter, rolls := semantics.RollUpFilter(c.Wire.Get(headerRollup), s.storedSubject(c))
			if rolls && e.stored.From <= c.latest && e.mayMatch(filter) {
				e.mayRemove(c.window())
			}
		}
	}
}

// weight is what an entry counts towards a limit.
func weight(l limit, e *entry) amount {
	if l.Bytes {
		return e.size
	}
	return bounds(1, 1)
}

// loosest returns the highest value of a limit during a span, or forever if it may have been off.
func (s *stream) loosest(l limit, during Span) (most int64) {
	if !s.configs.always(during, l.On) {
		return forever
	}
	for _, c := range s.configs.during(during) {
		most = max(most, l.Of(c))
	}
	return most
}

func (s *stream) limitSubjects() {
	if !s.configs.ever(since(0), semantics.MaxPerSubject.On) {
		return
	}
	known, possible := map[string][]*entry{}, map[string][]*entry{}
	for _, e := range s.entries {
		if e.Subject != "" {
			known[e.Subject], possible[e.Subject] = append(known[e.Subject], e), append(possible[e.Subject], e)
			continue
		}
		for subject := range possible {
			possible[subject] = append(possible[subject], e)
		}
		e.mayRemove(since(0))
	}
	for subject := range known {
		s.mustDisplace(known[subject], semantics.MaxPerSubject)
		s.mayDisplace(possible[subject], semantics.MaxPerSubject)
	}
}

// mustDisplace notes which entries a limit has certainly removed when each one is stored.
func (s *stream) mustDisplace(entries []*entry, l limit) {
	if !s.configs.ever(since(0), l.On) {
		return
	}
	oldest := 0 // that the limit may have left
	for i, next := range entries {
		room := s.loosest(l, next.stored)
		if s.configs.ever(next.stored, l.Refuses) {
			continue // it need not drop anything, also after an edit has lowered it
		}
		for k := i; k >= oldest && room != forever; k-- {
			if e := entries[k]; next.stored.Before(e.removed) {
				room -= weight(l, e).Least
			}
			for ; room < 0 && oldest <= k; oldest++ {
				entries[oldest].gone(next.stored.To, l.Name)
			}
		}
	}
}

// leftBy reports whether an entry takes no room any more at a time.
func (e *entry) leftBy(t int64) bool {
	gone := min(e.removed.To, e.expires.To)
	return gone < t && e.held <= gone
}

// mayDisplace notes which entries a limit may remove when each one is stored, or when an edit
// lowers the limit before the next one.
func (s *stream) mayDisplace(entries []*entry, l limit) {
	if !s.configs.ever(since(0), l.On) {
		return
	}
	var present []*entry
	for i, last := range entries {
		present = append(slices.DeleteFunc(present, func(e *entry) bool { return e.leftBy(last.stored.From) }), last)
		newest := since(last.stored.From)
		if i+1 < len(entries) {
			newest.To = entries[i+1].stored.To
		}
		for k, v := range s.configs {
			edited := k > 0 && newest.Overlaps(span(v.set.From, v.by.spread))
			if !l.On(v.value) || !newest.Overlaps(span(v.set.From, v.until)) {
				continue
			}
			if l.Refuses(v.value) && !edited && !v.value.Copies() {
				continue // the stream refuses the new message, and keeps the old ones
			}
			window, room := span(max(last.stored.From, v.set.From), last.stored.To), l.Of(v.value)
			if edited {
				window.To = max(window.To, v.by.spread)
			}
			overdue := int64(0) // the weight of the newer ones that should have expired
			for _, e := range slices.Backward(present) {
				if edited && e.leftBy(window.From) {
					continue
				}
				if room -= weight(l, e).Most; room < 0 {
					e.mayDisplace(window, last.seq)
					e.crowded = e.crowded || room+overdue < 0
					if window.From <= e.removed.To && (e.limited == 0 || window.From < e.limited) {
						e.limited = window.From
					}
				}
				if e.expires.From < last.stored.From {
					overdue += weight(l, e).Most
				}
			}
		}
	}
	s.mayDisplaceUnseen(present, l)
}

// mayDisplaceUnseen notes which entries a limit may remove for messages that follow the last known one.
func (s *stream) mayDisplaceUnseen(present []*entry, l limit) {
	room := int64(forever)
	for _, c := range s.configs.during(since(s.open)) {
		if l.On(c) {
			room = min(room, l.Of(c))
		}
	}
	for _, c := range s.unplaced {
		e := &entry{Message: c.Wire.Message, by: c}
		e.Subject = s.storedSubject(c)
		e.size = s.sizeOf(e)
		room -= weight(l, e).Most
	}
	for _, e := range slices.Backward(present) {
		if room -= weight(l, e).Most; room < 0 || s.generates() {
			e.mayRemove(since(s.open))
		}
	}
}

// mayBeScheduled lets the server remove any schedule.
func (s *stream) mayBeScheduled() {
	for _, e := range s.entries {
		if e.Get("Nats-Schedule") != "" {
			e.mayRemove(since(0))
		}
	}
}
