package model

import (
	"errors"
	"slices"
	"strconv"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file works out when each message may have been removed, and when it must have been, by purges, deletions,
// expiry and rollups. eviction.go does the same for limits.
//
// The input is a recorded test run, so times are known only as spans. An entry is what the model knows about one
// sequence: its message was stored within e.stored, and removed within e.removed. allowRemoval and allowEviction
// record a "may" by lowering e.removed.From, and requireRemoval records a "must" by lowering e.removed.To. Other
// checks then report a message that is missing before the first bound, or present after the second. So a "may" that
// is left out and a "must" that is too early both blame a correct server.
//
// A request takes effect within its span applied, whose end is forever unless the request is confirmed. It cannot take
// effect after its effectDeadline, and all nodes know of it by propagatedBy. For example, a purge that is sent at 5s
// and confirmed at 6s may remove messages from 5s on, and must have removed by 6s those that were stored before 5s. If
// the purge times out, it only may remove them.
//
// The entries can be incomplete. A publish that timed out may have been stored at a sequence that no client saw, so
// the stream may have an unknown tail after its last entry. Whatever is unknown widens "may", and never "must".

// Causes of a removal.
var (
	removedByDeletion = fact{"deletion", "its deletion"}
	removedByPurge    = fact{"purge", "a purge"}
	removedByRollup   = fact{"rollup", "a roll-up"}
	removedByExpiry   = fact{"expiry", "its expiry"}
)

// purgeRequest is the body of a STREAM.PURGE request.
type purgeRequest struct {
	Filter string `json:"filter"`
	Seq    uint64 `json:"seq"`
	Keep   int    `json:"keep"`
}

// findRemovals records the remaining causes of removal. It must run after the removals by consumers, schedules, mirrors
// and sources have been recorded.
//
// The order of the steps matters. For "must", a limit counts the newer entries that nothing else
// may have removed, so all other causes come first. A newer entry that max_msgs or max_bytes may
// have evicted still counts, because those limits evict the oldest first. So for these two limits,
// "must" runs before "may".
func (s *stream) findRemovals() {
	for _, e := range s.entries {
		// The message comes from an earlier stream of the same name, where it may already have been removed.
		if e.inheritedFrom != nil {
			e.allowRemoval(since(e.inheritedFrom.replicaMayLackSince))
		}
	}
	for _, c := range s.allCalls() {
		switch {
		case c.tookEffect == no: // the request certainly had no effect; one that timed out may have had one
		case c.api == apiPurge:
			s.notePurge(c)
		case c.api == apiMsgDelete:
			s.noteDeletion(c)
		}
	}
	s.noteExpiry()
	s.noteRollups()
	for _, r := range s.reads {
		s.noteAbsences(r) // a message that an up-to-date read has missed must stay removed
	}
	s.notePerSubjectEvictions()
	for _, l := range []limit{semantics.MaxMsgs, semantics.MaxBytes} {
		s.noteCertainEvictions(s.entries, l)
	}
	for _, l := range []limit{semantics.MaxMsgs, semantics.MaxBytes} {
		s.notePossibleEvictions(s.entries, l)
	}
	for _, c := range s.calls {
		if c.api == apiPurge && c.tookEffect == yes {
			s.notePurgeWithKeep(c)
		}
	}
}

// notePurge records what a purge may remove and, unless it has a keep count, what it must remove. A
// request with an invalid filter may remove anything.
func (s *stream) notePurge(purge *call) {
	req, understood := decodeRequest[purgeRequest](purge)
	if !semantics.ValidFilters(req.Filter) {
		req.Filter = ""
		understood = false
	}
	newer := 0 // the newer matching messages that may have been present, and so count toward keep
	for _, e := range slices.Backward(s.entries) {
		beyondPurge := req.Seq > 0 && e.seq >= req.Seq
		if purge.effectDeadline < e.stored.From || !e.mayMatch(req.Filter) || beyondPurge {
			continue
		}
		// Messages in the unknown tail are newer than e, and may be the ones that the purge keeps.
		tailMayFillKeep := s.unknownTailSince <= purge.effectDeadline
		if newer >= req.Keep || tailMayFillKeep {
			e.allowRemoval(span(purge.applied.From, purge.propagatedBy))
		}
		if e.mayBePresent(purge.window()) {
			newer++
		}
		if understood && req.Keep == 0 && e.matches(req.Filter) && e.stored.Before(purge.applied) {
			e.requireRemoval(purge.applied.To, removedByPurge)
		}
	}
}

// notePurgeWithKeep records what a confirmed purge with a keep count must have removed. It counts
// the newer entries that are certainly present, so it runs after all other causes.
func (s *stream) notePurgeWithKeep(c *call) {
	r, _ := decodeRequest[purgeRequest](c)
	if r.Keep <= 0 || !semantics.ValidFilters(r.Filter) {
		return
	}
	newer := 0
	for _, e := range slices.Backward(s.entries) {
		if !e.matches(r.Filter) || !e.stored.Before(c.applied) {
			continue
		}
		if newer >= r.Keep {
			e.requireRemoval(c.applied.To, fact{"purge-keep", "a purge with keep"})
		} else if e.mustBePresent(c.applied) {
			newer++
		}
	}
}

// deletionTarget returns the entry that the message deletion c names, or nil.
func (s *stream) deletionTarget(c *call) *entry {
	r, _ := decodeRequest[struct{ Seq uint64 }](c)
	return s.entry(r.Seq)
}

func (s *stream) noteDeletion(c *call) {
	if e := s.deletionTarget(c); e != nil && e.stored.From <= c.effectDeadline {
		e.allowRemoval(span(c.applied.From, c.propagatedBy))
		e.requireRemoval(c.applied.To, removedByDeletion)
	}
}

// ttlOverflows reports whether a Nats-TTL value is a number that does not fit in 32 bits. A server
// may reject such a value, or treat it as any other TTL.
func ttlOverflows(ttl string) bool {
	_, err := strconv.ParseUint(ttl, 10, 32)
	return errors.Is(err, strconv.ErrRange)
}

// expiryHint returns a hint if e should have expired by the given time, in which case it may have
// expired and come back. Otherwise it returns the zero fact.
func (s *stream) expiryHint(e *entry, at int64) fact {
	ttl, _ := semantics.ParseTTL(e.Get(headerTTL))
	if saturatingAdd(e.stored.To, s.configs.at(forever).Lifetime(ttl).Most) < at {
		return fact{"outlived-expiry", " It has outlived its expiry."}
	}
	return fact{}
}

// noteExpiry records when each entry may and must expire, by max_age or by its TTL, under each
// version of the configuration.
func (s *stream) noteExpiry() {
	for _, e := range s.entries {
		ttl, _ := semantics.ParseTTL(e.Get(headerTTL))
		for _, v := range s.configs {
			lifetime := v.value.Lifetime(ttl)
			ttlUnknown := !e.headersKnown() || ttlOverflows(e.Get(headerTTL))
			if ttlUnknown && v.value.AllowTTL {
				lifetime = bounds(0, forever)
			}
			neverExpires := lifetime.Least == forever
			replacedBeforeStore := v.replacedByTime < e.stored.From
			if neverExpires || replacedBeforeStore {
				continue
			}
			s.allowExpiry(e, v, lifetime.Least)
			s.requireExpiry(e, v, ttl, lifetime.Most)
		}
	}
}

// allowExpiry records that e may expire after the lifetime, for as long as configuration v may be active.
func (s *stream) allowExpiry(e *entry, v version[streamConfig], lifetime int64) {
	storedAt := e.stored.From
	if v.value.Mirror != nil || e.publish == nil && s.mayHaveUnknownPast {
		storedAt = 0 // the message keeps its original timestamp, which may be older
	}
	// A clock fault can bring the expiry forward. By v.replacedByTime, no node has configuration v any more.
	if from := s.faults.EarliestExpiry(storedAt, lifetime); from <= v.replacedByTime {
		e.allowRemoval(span(max(from, v.applied.From), v.replacedByTime))
	}
}

// requireExpiry records that e must expire after the lifetime that configuration v gives it, unless a clock fault or
// another configuration may have extended that lifetime. ttl is the message's TTL, or 0.
func (s *stream) requireExpiry(e *entry, v version[streamConfig], ttl, lifetime int64) {
	due := max(saturatingAdd(e.stored.To, lifetime), v.applied.To)
	// Timers start over after a restart or a leader change, so the whole grace period must be stable.
	grace := s.unstablePeriods.FirstGap(due, semantics.ExpiryGrace)
	notExtended := func(c *streamConfig) bool { return c.Lifetime(ttl).Most <= lifetime }
	if !grace.Before(s.clockFaultSpan) || !s.configs.always(grace, notExtended) {
		return
	}
	e.requireRemoval(grace.To, removedByExpiry)
	// Until the expiry timer fires, the message still counts toward the limits.
	freesRoom := s.afterStableTime(due, semantics.ExpiredTakesRoom)
	e.expirySpan = span(min(e.expirySpan.From, due), min(e.expirySpan.To, freesRoom))
}

// noteRollups records what messages with a Nats-Rollup header may and must remove.
func (s *stream) noteRollups() {
	allows := func(c *streamConfig) bool { return c.AllowRollup && !c.DenyPurge }
	if !s.configs.ever(wholeRun, allows) && !s.mayCopyHeader(headerRollup) {
		return
	}
	mayGenerateRollups := s.mayGenerateRollups()
	earliestGenerated := s.earliestGeneratedRollups() // by the entry that the rollup would remove
	for i, next := range s.entries {                  // next is the possible rollup, and e below an older message
		filter, isRollup := semantics.RollUpFilter(next.Get(headerRollup), next.Subject)
		mayBeRollup := mayGenerateRollups && !next.headersKnown()
		if !isRollup && !mayBeRollup {
			continue
		}
		certain := isRollup && next.Subject != "" && s.configs.always(next.stored, allows)
		for _, e := range s.entries[:i] {
			if e.mayMatch(filter) && (isRollup || earliestGenerated[e] <= next.stored.To) {
				e.allowEviction(next.stored, next.seq)
			}
			if certain && e.matches(filter) {
				e.requireRemoval(next.stored.To, removedByRollup)
			}
		}
	}
	for _, e := range s.entries {
		// Rollups may also be among the messages that have no entry.
		if mayGenerateRollups {
			e.allowRemoval(since(max(s.unknownTailSince, earliestGenerated[e])))
		}
		for _, c := range s.unplacedPublishes { // publishes that may have been stored at an unknown sequence
			filter, isRollup := semantics.RollUpFilter(c.Wire.Get(headerRollup), s.storedSubject(c))
			if isRollup && e.stored.From <= c.effectDeadline && e.mayMatch(filter) {
				e.allowRemoval(c.window())
			}
		}
	}
}

// mayGenerateRollups reports whether the stream may store rollups that no client published to it: delete markers, or
// messages from a mirror or source.
func (s *stream) mayGenerateRollups() bool {
	originUnknown := func(l *link) bool { return s.mayHaveUnknownPast || len(l.origins) == 0 }
	return s.mayCopyHeader(headerRollup) || slices.ContainsFunc(s.upstreamLinks(), originUnknown) ||
		s.configs.ever(wholeRun, func(c *streamConfig) bool { return c.MarkerTTL > 0 })
}

// noteScheduleRemovals allows any schedule message to be removed at any time, because the server
// removes schedules by itself. schedule.go checks that they fire.
func (s *stream) noteScheduleRemovals() {
	for _, e := range s.entries {
		if e.Get(scheduleHeader) != "" {
			e.allowRemoval(wholeRun)
		}
	}
}
