package model

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
)

// expiryGrace is how long an expired message may stay in its stream, without a fault.
const expiryGrace = int64(5 * time.Second)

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
	for _, l := range []limit{maxMsgs, maxBytes} {
		s.mustDisplace(s.entries, l)
	}
	for _, l := range []limit{maxMsgs, maxBytes} {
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
	if !wellFormed(r.Filter) {
		r.Filter, understood = "", false
	}
	newer := 0
	for _, e := range slices.Backward(s.entries) {
		if c.latest < e.stored.From || !e.mayMatch(r.Filter) || r.Seq > 0 && e.seq >= r.Seq {
			continue
		}
		if newer >= r.Keep || s.open <= c.latest {
			e.mayRemove(Span{c.From, c.spread})
		}
		if e.may(c.window()) {
			newer++
		}
		if understood && r.Keep == 0 && e.matches(r.Filter) && e.stored.before(c.Span) {
			e.gone(c.To, "a purge")
		}
	}
}

// purgeAllBut notes what a confirmed purge that keeps some messages has certainly removed.
func (s *stream) purgeAllBut(c *call) {
	r, _ := request[purge](c)
	if r.Keep <= 0 || !wellFormed(r.Filter) {
		return
	}
	newer := 0
	for _, e := range slices.Backward(s.entries) {
		if !e.matches(r.Filter) || !e.stored.before(c.Span) {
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
		e.mayRemove(Span{c.From, c.spread})
		e.gone(c.To, "its deletion")
	}
}

// parseTTL returns the value of the header Nats-TTL in ns: 0 for none, and forever for "never".
func parseTTL(text string) (ttl int64, valid bool) {
	if strings.EqualFold(text, "never") {
		return forever, true
	}
	if d, err := time.ParseDuration(text); err == nil {
		return int64(d.Truncate(time.Second)), d >= time.Second
	}
	seconds, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 32)
	return int64(seconds) * int64(time.Second), err == nil
}

// overflows reports whether the value of Nats-TTL is a number that is too large to be a time. Servers
// may refuse it, or take it for any other.
func overflows(ttl string) bool {
	_, err := strconv.ParseUint(ttl, 10, 32)
	return errors.Is(err, strconv.ErrRange)
}

// life returns how long a message with a TTL, or with 0, stays in the stream.
func (c *streamConfig) life(ttl int64) amount {
	age := c.MaxAge
	if age <= 0 || ttl == forever {
		age = forever
	}
	switch {
	case ttl == 0:
		return amount{age, age}
	case !c.AllowTTL: // of a copy
		return amount{min(age, ttl), age}
	}
	return amount{min(age, ttl), min(age, max(ttl, c.MarkerTTL))}
}

// overdue returns a hint if a message is older than its stream allows. It may have expired and come back.
func (s *stream) overdue(e *entry, at int64) string {
	ttl, _ := parseTTL(e.Get(headerTTL))
	if later(e.stored.To, s.configs.at(forever).life(ttl).most) < at {
		return " It has outlived its expiry."
	}
	return ""
}

func (s *stream) expire() {
	for _, e := range s.entries {
		ttl, _ := parseTTL(e.Get(headerTTL))
		known := e.by != nil || slices.ContainsFunc(e.seen, func(x sighting) bool { return !x.bare })
		for _, v := range s.configs {
			life, born := v.value.life(ttl), e.stored.From
			if v.value.Mirror != nil || e.by == nil && s.inherits {
				born = 0 // it has kept its timestamp
			}
			if (!known || overflows(e.Get(headerTTL))) && v.value.AllowTTL {
				life = amount{0, forever}
			}
			if life.least == forever || v.until < e.stored.From {
				continue
			}
			if from := min(born+life.least-clockSlack, s.clocks.From); from <= v.until {
				e.mayRemove(Span{max(from, v.set.From), v.until})
			}
			due := max(later(e.stored.To, life.most), v.set.To)
			grace := s.calmFor(due, expiryGrace) // timers begin anew with a restart or a new leader
			if grace.before(s.clocks) &&
				s.configs.always(grace, func(c *streamConfig) bool { return c.life(ttl).most <= life.most }) {
				e.gone(grace.To, "its expiry")
			}
		}
	}
}

// rollUp removes what messages with the header Nats-Rollup replace.
func (s *stream) rollUp() {
	allows := func(c *streamConfig) bool { return c.AllowRollup && !c.DenyPurge }
	if !s.configs.ever(since(0), allows) {
		return
	}
	// Copies and delete markers can be roll-ups that no client sent or saw.
	makes := s.configs.ever(always, func(c *streamConfig) bool { return c.copies() || c.MarkerTTL > 0 })
	for i, next := range s.entries {
		filter, rolls := rollUpFilter(next.Get(headerRollup), next.Subject)
		hidden := makes && next.by == nil && !slices.ContainsFunc(next.seen, func(x sighting) bool { return !x.bare })
		if !rolls && !hidden {
			continue
		}
		certain := rolls && next.Subject != "" && s.configs.always(next.stored, allows)
		for _, e := range s.entries[:i] {
			if e.mayMatch(filter) {
				e.mayDisplace(next.stored, next.seq)
			}
			if certain && e.matches(filter) {
				e.gone(next.stored.To, "a roll-up")
			}
		}
	}
	for _, e := range s.entries {
		if makes {
			e.mayRemove(since(s.open))
		}
		for _, c := range s.unplaced {
			filter, rolls := rollUpFilter(c.Wire.Get(headerRollup), s.storedSubject(c))
			if rolls && e.stored.From <= c.latest && e.mayMatch(filter) {
				e.mayRemove(c.window())
			}
		}
	}
}

func rollUpFilter(header, subject string) (filter string, rolls bool) {
	if strings.EqualFold(header, "sub") {
		return subject, true
	}
	return "", strings.EqualFold(header, "all")
}

// limit is one that makes a stream drop its oldest messages.
type limit struct {
	name    string
	of      func(*streamConfig) int64
	refuses func(*streamConfig) bool // new messages instead
	weight  func(*entry) amount
}

var (
	maxMsgs = limit{"max_msgs", func(c *streamConfig) int64 { return c.MaxMsgs }, (*streamConfig).discardsNew, one}

	maxBytes = limit{"max_bytes", func(c *streamConfig) int64 { return c.MaxBytes }, (*streamConfig).discardsNew,
		func(e *entry) amount { return e.size }}

	maxPerSubject = limit{"max_msgs_per_subject", func(c *streamConfig) int64 { return c.MaxPerSubject },
		func(c *streamConfig) bool { return c.NewPerSubject }, one}
)

func one(*entry) amount { return amount{1, 1} }

func (l limit) on(c *streamConfig) bool { return l.of(c) > 0 }

// loosest returns the highest value of a limit during a span, or forever if it may have been off.
func (s *stream) loosest(l limit, during Span) (most int64) {
	if !s.configs.always(during, l.on) {
		return forever
	}
	for _, c := range s.configs.during(during) {
		most = max(most, l.of(c))
	}
	return most
}

func (s *stream) limitSubjects() {
	if !s.configs.ever(since(0), maxPerSubject.on) {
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
		s.mustDisplace(known[subject], maxPerSubject)
		s.mayDisplace(possible[subject], maxPerSubject)
	}
}

// mustDisplace notes which entries a limit has certainly removed when each one is stored.
func (s *stream) mustDisplace(entries []*entry, l limit) {
	if !s.configs.ever(since(0), l.on) {
		return
	}
	oldest := 0 // that the limit may have left
	for i, next := range entries {
		room := s.loosest(l, next.stored)
		if s.configs.ever(next.stored, l.refuses) {
			continue // it need not drop anything, also after an edit has lowered it
		}
		for k := i; k >= oldest && room != forever; k-- {
			if e := entries[k]; next.stored.before(e.removed) {
				room -= l.weight(e).least
			}
			for ; room < 0 && oldest <= k; oldest++ {
				entries[oldest].gone(next.stored.To, l.name)
			}
		}
	}
}

// mayDisplace notes which entries a limit may remove when each one is stored, or when an edit
// lowers the limit before the next one.
func (s *stream) mayDisplace(entries []*entry, l limit) {
	if !s.configs.ever(since(0), l.on) {
		return
	}
	var present []*entry
	for i, last := range entries {
		present = append(slices.DeleteFunc(present, func(e *entry) bool {
			return e.removed.before(last.stored) && e.held <= e.removed.To
		}), last)
		newest := since(last.stored.From)
		if i+1 < len(entries) {
			newest.To = entries[i+1].stored.To
		}
		for k, v := range s.configs {
			edited := k > 0 && newest.overlaps(Span{v.set.From, v.by.spread})
			if !l.on(v.value) || !newest.overlaps(Span{v.set.From, v.until}) ||
				l.refuses(v.value) && !edited && !v.value.copies() {
				continue
			}
			window, room := Span{max(last.stored.From, v.set.From), last.stored.To}, l.of(v.value)
			if edited {
				window.To = max(window.To, v.by.spread)
			}
			for _, e := range slices.Backward(present) {
				if room -= l.weight(e).most; room < 0 {
					e.mayDisplace(window, last.seq)
					if window.From <= e.removed.To && (e.limited == 0 || window.From < e.limited) {
						e.limited = window.From
					}
				}
			}
		}
		last.mayRemove(since(s.open))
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
