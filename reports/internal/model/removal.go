package model

import (
	"errors"
	"slices"
	"strconv"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file works out when each entry may have been removed, and when it must have been, by purges,
// deletions, expiry, rollups and limits.
//
// The two bounds use opposite assumptions. A limit may evict a message if enough newer messages may
// be present, and must evict it if enough newer messages are certainly present. For example, with
// max_msgs 2 and the acked messages 1 and 2, a third publish that times out allows the removal of
// message 1. A third publish that is acked requires it.
//
// The input is a recorded test run, so times are known only as spans. An entry is what the model knows about one
// sequence: its message was stored within e.stored, and removed within e.removed. allowRemoval and allowEviction
// record a "may" by lowering e.removed.From, and requireRemoval records a "must" by lowering e.removed.To. Other
// checks then report a message that is missing before the first bound, or present after the second.
//
// The entries can be incomplete. A publish that timed out may have been stored at a sequence that no client saw, so
// the stream may have an unknown tail after its last entry. Whatever is unknown widens "may", and never "must".

// purgeRequest is the body of a STREAM.PURGE request.
type purgeRequest struct {
	Filter string `json:"filter"`
	Seq    uint64 `json:"seq"`
	Keep   int    `json:"keep"`
}

// findRemovals records the remaining causes of removal. It must run after the removals by
// consumers, schedules and copies have been recorded.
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
		s.noteAbsences(r)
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
		// Messages in an unknown tail may fill the keep count. The purge is sent at From, cannot take effect after
		// effectDeadline, and is known to all nodes by propagatedBy.
		if newer >= req.Keep || s.unknownTailSince <= purge.effectDeadline {
			e.allowRemoval(span(purge.applied.From, purge.propagatedBy))
		}
		if e.mayBePresent(purge.window()) {
			newer++
		}
		if understood && req.Keep == 0 && e.matches(req.Filter) && e.stored.Before(purge.applied) {
			e.requireRemoval(purge.applied.To, "a purge")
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
			e.requireRemoval(c.applied.To, "a purge with keep")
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
		e.requireRemoval(c.applied.To, "its deletion")
	}
}

// ttlOverflows reports whether a Nats-TTL value is a number that does not fit in 32 bits. A server
// may reject such a value, or treat it as any other TTL.
func ttlOverflows(ttl string) bool {
	_, err := strconv.ParseUint(ttl, 10, 32)
	return errors.Is(err, strconv.ErrRange)
}

// expiryHint returns a hint if e should have expired by the given time, in which case it may have
// expired and come back. Otherwise it returns "".
func (s *stream) expiryHint(e *entry, at int64) string {
	ttl, _ := semantics.ParseTTL(e.Get(headerTTL))
	if saturatingAdd(e.stored.To, s.configs.at(forever).Lifetime(ttl).Most) < at {
		return " It has outlived its expiry."
	}
	return ""
}

// noteExpiry records when each entry may and must expire, by max_age or by its TTL, under each
// version of the configuration.
func (s *stream) noteExpiry() {
	for _, e := range s.entries {
		ttl, _ := semantics.ParseTTL(e.Get(headerTTL))
		for _, v := range s.configs {
			lifetime := v.value.Lifetime(ttl)
			storedAt := e.stored.From
			if v.value.Mirror != nil || e.publish == nil && s.mayHaveUnknownPast {
				storedAt = 0 // the message keeps its original timestamp, which may be older
			}
			if (!e.headersKnown() || ttlOverflows(e.Get(headerTTL))) && v.value.AllowTTL {
				lifetime = bounds(0, forever) // it may have any TTL
			}
			// Skip a version under which e never expires, or which was certainly replaced before e was stored.
			if lifetime.Least == forever || v.replacedByTime < e.stored.From {
				continue
			}
			if from := s.faults.EarliestExpiry(storedAt, lifetime.Least); from <= v.replacedByTime {
				e.allowRemoval(span(max(from, v.applied.From), v.replacedByTime))
			}
			due := max(saturatingAdd(e.stored.To, lifetime.Most), v.applied.To)
			// Timers start over after a restart or a leader change, so the whole grace period must be
			// stable.
			grace := s.unstablePeriods.FirstGap(due, semantics.ExpiryGrace)
			if grace.Before(s.clockFaultSpan) &&
				s.configs.always(grace, func(c *streamConfig) bool { return c.Lifetime(ttl).Most <= lifetime.Most }) {
				e.requireRemoval(grace.To, "its expiry")
				// Until the expiry timer fires, the message still counts toward the limits; see freedBy.
				freesRoom := s.afterStableTime(due, semantics.ExpiredTakesRoom)
				e.expirySpan = span(min(e.expirySpan.From, due), min(e.expirySpan.To, freesRoom))
			}
		}
	}
}

// noteRollups records what messages with a Nats-Rollup header may and must remove.
func (s *stream) noteRollups() {
	allows := func(c *streamConfig) bool { return c.AllowRollup && !c.DenyPurge }
	if !s.configs.ever(wholeRun, allows) && !s.mayCopyHeader(headerRollup) {
		return
	}
	// Copied messages and delete markers can be rollups that no client sent or observed.
	// A mirror or source is unrecorded if the history may not show what its origin held.
	unrecorded := func(l *link) bool { return s.mayHaveUnknownPast || len(l.origins) == 0 }
	mayGenerateRollups := s.mayCopyHeader(headerRollup) || slices.ContainsFunc(s.upstreamLinks(), unrecorded) ||
		s.configs.ever(wholeRun, func(c *streamConfig) bool { return c.MarkerTTL > 0 })
	// A delete marker can remove an entry only from exposedSince on, when its subject may first have been emptied.
	exposedSince := s.markerRemovalTimes()
	for i, next := range s.entries {
		filter, isRollup := semantics.RollUpFilter(next.Get(headerRollup), next.Subject)
		mayBeRollup := mayGenerateRollups && !next.headersKnown()
		if !isRollup && !mayBeRollup {
			continue
		}
		certain := isRollup && next.Subject != "" && s.configs.always(next.stored, allows)
		for _, e := range s.entries[:i] {
			if e.mayMatch(filter) && (isRollup || exposedSince[e] <= next.stored.To) {
				e.allowEviction(next.stored, next.seq)
			}
			if certain && e.matches(filter) {
				e.requireRemoval(next.stored.To, "a roll-up")
			}
		}
	}
	for _, e := range s.entries {
		// Rollups may also be among the messages that have no entry.
		if mayGenerateRollups {
			e.allowRemoval(since(max(s.unknownTailSince, exposedSince[e])))
		}
		for _, c := range s.unplacedPublishes { // publishes that may have been stored at an unknown sequence
			filter, isRollup := semantics.RollUpFilter(c.Wire.Get(headerRollup), s.storedSubject(c))
			if isRollup && e.stored.From <= c.effectDeadline && e.mayMatch(filter) {
				e.allowRemoval(c.window())
			}
		}
	}
}

// weight returns what e counts toward limit l: its size, or 1.
func weight(l limit, e *entry) amount {
	if l.Bytes {
		return e.size
	}
	return bounds(1, 1)
}

// highestLimit returns the highest value that limit l may have had during the span, or forever if
// it may have been off.
func (s *stream) highestLimit(l limit, during Span) (highest int64) {
	if !s.configs.always(during, l.IsSet) {
		return forever
	}
	for _, c := range s.configs.during(during) {
		highest = max(highest, l.Value(c))
	}
	return highest
}

// notePerSubjectEvictions applies max_msgs_per_subject to each subject. An entry with an unknown
// subject counts toward every subject for "may", and toward none for "must".
func (s *stream) notePerSubjectEvictions() {
	if !s.configs.ever(wholeRun, semantics.MaxPerSubject.IsSet) {
		return
	}
	known := map[string][]*entry{}
	possible := map[string][]*entry{}
	for _, e := range s.entries {
		if e.Subject != "" {
			known[e.Subject] = append(known[e.Subject], e)
			possible[e.Subject] = append(possible[e.Subject], e)
			continue
		}
		for subject := range possible {
			possible[subject] = append(possible[subject], e)
		}
		e.allowRemoval(wholeRun) // it is unknown which newer messages share its subject
	}
	for subject := range known {
		s.noteCertainEvictions(known[subject], semantics.MaxPerSubject)
		s.notePossibleEvictions(possible[subject], semantics.MaxPerSubject)
	}
}

// noteCertainEvictions records, for each of the entries, which older entries limit l must have
// evicted by the time it was stored.
func (s *stream) noteCertainEvictions(entries []*entry, l limit) {
	if !s.configs.ever(wholeRun, l.IsSet) {
		return
	}
	oldest := 0 // index of the oldest entry that the limit may have kept
	for i, next := range entries {
		room := s.highestLimit(l, next.stored)
		if s.configs.ever(next.stored, l.Refuses) {
			continue // the policy "new" need not evict, even after an update lowered the limit
		}
		// Fill the limit from the newest entry backward with those that are certainly present. The first entry that
		// does not fit is evicted, along with all older ones.
		for k := i; k >= oldest && room != forever; k-- {
			if e := entries[k]; next.stored.Before(e.removed) {
				room -= weight(l, e).Least
			}
			for ; room < 0 && oldest <= k; oldest++ {
				entries[oldest].requireRemoval(next.stored.To, l.Name)
			}
		}
	}
}

// freedBy reports whether e certainly no longer counts toward any limit at time t.
func (e *entry) freedBy(t int64) bool {
	goneBy := min(e.removed.To, e.expirySpan.To)
	seenLater := e.lastSeenOnLeader > goneBy // a violation, but the message then did take up room
	return goneBy < t && !seenLater
}

// notePossibleEvictions records which of the entries limit l may evict, either when a newer entry
// is stored or when a configuration update lowers the limit.
//
// It replays the entries in order. Each time, it fills the limit from the newest entry backward, assuming
// that every entry that may still count is present and as large as it can be. The entries that do not fit may
// be evicted.
func (s *stream) notePossibleEvictions(entries []*entry, l limit) {
	if !s.configs.ever(wholeRun, l.IsSet) {
		return
	}
	var present []*entry
	for i, last := range entries {
		present = append(slices.DeleteFunc(present, func(e *entry) bool { return e.freedBy(last.stored.From) }), last)
		whileNewest := since(last.stored.From)
		if i+1 < len(entries) {
			whileNewest.To = entries[i+1].stored.To
		}
		for k, v := range s.configs {
			// updated means that an update to v may have taken effect while last was the newest entry.
			updated := k > 0 && whileNewest.Overlaps(span(v.applied.From, v.setBy.propagatedBy))
			if !l.IsSet(v.value) || !whileNewest.Overlaps(span(v.applied.From, v.replacedByTime)) {
				continue
			}
			// With the discard policy "new", eviction is allowed only for an update, or in a mirror or sourcing
			// stream.
			if l.Refuses(v.value) && !updated && !v.value.HasMirrorOrSources() {
				continue // the stream rejects the new message and keeps the old ones
			}
			window := span(max(last.stored.From, v.applied.From), last.stored.To)
			room := l.Value(v.value)
			if updated {
				window.To = max(window.To, v.setBy.propagatedBy)
			}
			overdue := int64(0) // weight of the newer entries that were due to expire
			for _, e := range slices.Backward(present) {
				if updated && e.freedBy(window.From) {
					continue
				}
				room -= weight(l, e).Most
				if room < 0 {
					e.allowEviction(window, last.seq)
					// limitReached and evictableSince only help to explain a violation (context.go). The first says
					// that e does not fit even if the overdue entries have expired.
					e.limitReached = e.limitReached || room+overdue < 0
					if window.From <= e.removed.To && (e.evictableSince == 0 || window.From < e.evictableSince) {
						e.evictableSince = window.From
					}
				}
				if e.expirySpan.From < last.stored.From {
					overdue += weight(l, e).Most
				}
			}
		}
	}
	s.noteTailEvictions(present, l)
}

// noteTailEvictions records which of the present entries limit l may evict to make room for unknown
// messages after the last entry.
func (s *stream) noteTailEvictions(present []*entry, l limit) {
	room := int64(forever)
	for _, c := range s.configs.during(since(s.unknownTailSince)) {
		if l.IsSet(c) {
			room = min(room, l.Value(c))
		}
	}
	for _, c := range s.unplacedPublishes {
		e := &entry{Message: c.Wire.Message, publish: c}
		e.Subject = s.storedSubject(c)
		e.size = s.sizeOf(e)
		room -= weight(l, e).Most
	}
	for _, e := range slices.Backward(present) {
		room -= weight(l, e).Most
		// Messages that no client published, such as copies or delete markers, can fill any amount of room.
		if room < 0 || s.mayHaveUnpublished() {
			e.allowRemoval(since(s.unknownTailSince))
		}
	}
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
