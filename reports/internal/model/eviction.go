package model

import (
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file works out when max_msgs, max_bytes and max_msgs_per_subject may have evicted a message, and when they must
// have. Other checks report a message that is missing before it may be evicted, or present after it must have been.
//
// The two bounds use opposite assumptions. A limit may evict a message if enough newer messages may be present, and
// must evict it if enough newer messages are certainly present. For example, with max_msgs 2 and the acked messages 1
// and 2, a third publish that times out allows the removal of message 1. A third publish that is acked requires it.
//
// The input is a recorded test run, so times and sizes are certain only as ranges. An entry is what the model knows
// about one sequence: its message was stored within e.stored, and removed within e.removed. Likewise, a version v of
// the configuration took effect within v.applied, and had reached all nodes by v.setBy.propagatedBy.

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
	certain := map[string][]*entry{}
	possible := map[string][]*entry{}
	for _, e := range s.entries {
		if e.Subject != "" {
			certain[e.Subject] = append(certain[e.Subject], e)
			possible[e.Subject] = append(possible[e.Subject], e)
			continue
		}
		for subject := range possible {
			possible[subject] = append(possible[subject], e)
		}
		e.allowRemoval(wholeRun) // it is unknown which newer messages share its subject
	}
	for subject := range certain {
		s.noteCertainEvictions(certain[subject], semantics.MaxPerSubject)
		s.notePossibleEvictions(possible[subject], semantics.MaxPerSubject)
	}
}

// noteCertainEvictions records, for each of the entries, which older entries limit l must have
// evicted by the time it was stored.
func (s *stream) noteCertainEvictions(entries []*entry, l limit) {
	if !s.configs.ever(wholeRun, l.IsSet) {
		return
	}
	evicted := 0 // the entries before this index must be gone
	for i, next := range entries {
		room := s.highestLimit(l, next.stored)
		if room == forever {
			continue // the limit may have been off
		}
		if s.configs.ever(next.stored, l.Refuses) {
			continue // the discard policy "new" need not evict, even after an update lowered the limit
		}
		// Fill the limit from the newest entry backward with those that are certainly present. The first entry that
		// does not fit is evicted, along with all older ones.
		for k := i; k >= evicted; k-- {
			if e := entries[k]; next.stored.Before(e.removed) {
				room -= weight(l, e).Least
			}
			if room < 0 {
				for _, e := range entries[evicted : k+1] {
					e.requireRemoval(next.stored.To, fact{l.Name, l.Name})
				}
				evicted = k + 1
				break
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
func (s *stream) notePossibleEvictions(entries []*entry, l limit) {
	if !s.configs.ever(wholeRun, l.IsSet) {
		return
	}
	var present []*entry // the entries so far that may still count toward the limit
	for i, newest := range entries {
		present = slices.DeleteFunc(present, func(e *entry) bool { return e.freedBy(newest.stored.From) })
		present = append(present, newest)
		whileNewest := since(newest.stored.From)
		if i+1 < len(entries) {
			whileNewest.To = entries[i+1].stored.To
		}
		for k, v := range s.configs {
			if !l.IsSet(v.value) || !whileNewest.Overlaps(span(v.applied.From, v.replacedByTime)) {
				continue
			}
			updated := k > 0 && whileNewest.Overlaps(span(v.applied.From, v.setBy.propagatedBy))
			// With the discard policy "new", eviction is allowed only for an update, or in a mirror or sourcing
			// stream.
			if l.Refuses(v.value) && !updated && !v.value.HasMirrorOrSources() {
				continue // the stream rejects the new message and keeps the old ones
			}
			allowOverflow(present, l, v, updated)
		}
	}
	s.noteTailEvictions(present, l)
}

// allowOverflow allows the eviction of the present entries that may not fit within limit l of configuration v. It fills
// the limit from the newest entry backward, assuming that each entry is as large as it can be. updated means that an
// update to v may have taken effect before the next entry was stored, and so may be what evicts them.
func allowOverflow(present []*entry, l limit, v version[streamConfig], updated bool) {
	newest := present[len(present)-1]
	window := span(max(newest.stored.From, v.applied.From), newest.stored.To)
	if updated {
		window.To = max(window.To, v.setBy.propagatedBy)
	}
	room := l.Value(v.value)
	overdue := int64(0) // weight of the newer entries that were due to expire
	for _, e := range slices.Backward(present) {
		if updated && e.freedBy(window.From) {
			continue
		}
		room -= weight(l, e).Most
		if room < 0 {
			e.allowEviction(window, newest.seq)
			limitReached := room+overdue < 0
			e.noteEvictionContext(window.From, limitReached)
		}
		if e.expirySpan.From < newest.stored.From {
			overdue += weight(l, e).Most
		}
	}
}

// noteEvictionContext records, for the text of a violation only, that a limit may evict e from the given time on.
// limitReached says that e does not fit even if the messages that were due to expire are gone.
func (e *entry) noteEvictionContext(from int64, limitReached bool) {
	e.limitReached = e.limitReached || limitReached
	isEarliest := e.evictableSince == 0 || from < e.evictableSince
	if from <= e.removed.To && isEarliest {
		e.evictableSince = from
	}
}

// noteTailEvictions records which of the present entries limit l may evict to make room for messages after the last
// known entry. Such messages may have been stored from the time s.unknownTailSince on.
func (s *stream) noteTailEvictions(present []*entry, l limit) {
	room := int64(forever)
	for _, c := range s.configs.during(since(s.unknownTailSince)) {
		if l.IsSet(c) {
			room = min(room, l.Value(c))
		}
	}
	for _, c := range s.unplacedPublishes { // publishes that may have been stored at an unknown sequence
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
