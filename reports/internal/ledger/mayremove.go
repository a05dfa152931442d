package ledger

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file and limits.go derive the earliest time at which each message may have been removed.
//
// [Entry.Kept] starts at forever, and each cause of removal lowers it: stream deletion, purge,
// expiry, rollup and limits. A time that is too early can hide a loss. A time that is too late
// reports a false one, so every doubt is resolved towards the earlier time.

// findRemovals sets each entry's removal bounds. Removal by consumers does not lower Kept, and is
// handled by [Stream.Excuse].
func (s *Stream) findRemovals() {
	s.findSurvivors()
	for _, e := range s.Entries {
		e.Kept, e.Trimmed, e.Limited = forever, forever, forever
		e.goneBy = min(s.expiredBy(e), s.consumedBy(e))
		e.mayRemove(s.earliestDeletion(e), Deleted)
		e.mayRemove(s.earliestPurge(e), Purged)
		e.mayRemove(s.earliestExpiry(e), e.expiryReason())
	}
	s.rollUp()
	s.applySubjectLimit()
	s.applyLimit(semantics.MaxMsgs, MaxMsgs)
	s.applyLimit(semantics.MaxBytes, MaxBytes)
}

// mayRemove records that the entry may be removed from time t on.
func (e *Entry) mayRemove(t int64, why Reason) {
	e.Trimmed = min(e.Trimmed, max(t, e.From))
	if why != RolledUp {
		e.Limited = min(e.Limited, max(t, e.From))
	}
	e.mayRemoveBySubjectLimit(t, why)
}

// mayRemoveBySubjectLimit is like mayRemove, but lowers only Kept. It is called directly for the
// stream's initial max_msgs_per_subject, which [Entry.Trimmed] ignores.
func (e *Entry) mayRemoveBySubjectLimit(t int64, why Reason) {
	if until := max(t, e.From); until < e.Kept {
		e.Kept, e.removedBy = until, why
	}
}

// expiryReason returns the setting under which the entry expires.
func (e *Entry) expiryReason() Reason {
	if e.ttl > 0 && e.ttl < forever {
		return TTL
	}
	return MaxAge
}

// findSurvivors sets olderSurvived, unseenAfter and unseenFrom. max_msgs, max_bytes and max_age
// remove the oldest messages first, so they cannot explain a missing message if an older one
// survived.
func (s *Stream) findSurvivors() {
	epoch, older := len(s.resets()), false
	for _, e := range s.Entries {
		e.olderSurvived = older && e.Epoch == epoch
		stayed := e.Present && e.Seq >= s.Drain.First // the stream may have removed it while later ones were read
		if stayed && e.Epoch == epoch && e.ttl != forever {
			older = true
		}
	}
	next, unseenAfter, unseenFrom := s.Drain.Last+1, int64(0), int64(0)
	for _, e := range slices.Backward(s.Entries) {
		if e.Epoch < epoch { // the last sequence of an earlier incarnation is unknown
			epoch = e.Epoch
			unseenAfter += s.maxUnseenMessages()
			next, unseenFrom = 0, 0
		}
		if e.Seq != 0 {
			if between(e.Seq, next) > 0 {
				unseenFrom = e.From
			}
			unseenAfter += between(e.Seq, next)
			next = e.Seq
			e.unseenFrom = unseenFrom
		}
		e.unseenAfter = unseenAfter + between(e.minSeq, next)
	}
}

// unboundedCount stands for an unknown number of messages. It is more than any history has.
const unboundedCount = 1 << 32

// between returns the number of sequences strictly between a and b, at most unboundedCount.
func between(a, b uint64) int64 { return int64(min(max(b, a+1)-a-1, unboundedCount)) }

// maxUnseenMessages returns how many messages the stream may have stored without a client seeing them.
func (s *Stream) maxUnseenMessages() int64 {
	if s.MayHold(history.Foreign) {
		return unboundedCount
	}
	return int64(len(s.Entries) - len(s.bySeq))
}

// earliestDeletion returns the earliest time at which a stream deletion may have permanently
// removed an entry, or forever.
func (s *Stream) earliestDeletion(e *Entry) int64 {
	for i, c := range s.changes {
		if c.Kind != history.ChangeDeleted || s.effectSpan(c).To < e.From {
			continue
		}
		if s.tookEffectPromptly(c) && slices.ContainsFunc(s.changes[i+1:], func(next history.Change) bool {
			return next.After != "" && next.Seen && next.To < e.From
		}) {
			continue // the entry was stored in a later incarnation
		}
		back, restored := s.restoredAfter(c.To)
		inBackup := restored && back.Seen && e.To < back.BackupAt && back.BackupAt < c.From
		copiedAgain := e.Origin != nil && e.Origin.Present && s.Exists()
		if !inBackup && !copiedAgain {
			return c.From
		}
	}
	return forever
}

// earliestPurge returns the earliest time at which a purge may have removed an entry.
func (s *Stream) earliestPurge(e *Entry) int64 {
	t := int64(forever)
	for c := range s.purged.of(e) {
		if c.Removes(cmp.Or(e.Seq, max(e.minSeq, c.FirstSeq)), e.Subject) && s.effectSpan(c).To >= e.From {
			t = min(t, c.From)
		}
	}
	return t
}

// purgeIndex holds a stream's purges by subject, with "" for wildcard and unfiltered purges. There
// can be many, because an object store purges once for each object that it deletes.
type purgeIndex map[string][]history.Change

func (p purgeIndex) add(c history.Change) {
	subject := c.Subject
	if strings.ContainsAny(subject, "*>") {
		subject = ""
	}
	p[subject] = append(p[subject], c)
}

// of yields the purges that may apply to an entry.
func (p purgeIndex) of(e *Entry) iter.Seq[history.Change] {
	if e.Subject == "" {
		return slices.Values(slices.Concat(slices.Collect(maps.Values(p))...))
	}
	return slices.Values(append(slices.Clip(p[""]), p[e.Subject]...))
}

// earliestExpiry returns the earliest time at which an entry may expire.
func (s *Stream) earliestExpiry(e *Entry) int64 {
	earliest := int64(forever)
	for _, v := range s.Configs.since(e.From) {
		life := v.config.Life(e.ttl).Least
		if life == forever {
			continue
		}
		t := s.trouble.Expires(e.From, life)
		if e.olderSurvived && e.ttl == 0 && !v.config.AllowTTL {
			t = max(t, s.Drain.At+1)
		}
		if t <= v.To {
			earliest = min(earliest, max(t, v.From))
		}
	}
	return earliest
}

// rollUp records when a message with a Nats-Rollup header may have removed older entries.
func (s *Stream) rollUp() {
	if !s.Configs.Ever(since(0), func(c *streamConfig) bool { return c.AllowRollup }) {
		return
	}
	newer, unplaced := rollUps{}, rollUps{}
	for _, e := range s.Entries {
		if e.Seq == 0 {
			unplaced.add(e, e.From)
		}
	}
	from := s.storedFrom()
	for i, e := range slices.Backward(s.Entries) {
		e.mayRemove(newer.first(e.Subject), RolledUp)
		if e.unseenAfter > 0 {
			e.mayRemove(unplaced.first(e.Subject), RolledUp)
		}
		if e.Seq != 0 {
			newer.add(e, from[i])
		}
	}
}

// storedFrom returns the earliest time at which each entry can have been stored. A message that no
// client sent, such as a delete marker, was stored after the messages with lower sequences.
func (s *Stream) storedFrom() []int64 {
	from, latest := make([]int64, len(s.Entries)), int64(0)
	for i, e := range s.Entries {
		from[i] = e.From
		if e.Op == nil && e.Present && len(s.Inventories) > 0 {
			from[i] = max(e.From, latest)
		}
		if s.hasKnownPosition(e) {
			latest = max(latest, e.From)
		}
	}
	return from
}

// rollUps maps a subject to the earliest time of a rollup. The key "" is for rollups of the whole
// stream.
type rollUps map[string]int64

func (r rollUps) add(e *Entry, from int64) {
	header := e.rollup
	if e.Op != nil {
		header = e.Op.Rollup
	}
	if subject, rolls := semantics.RollUpFilter(header, e.Subject); rolls {
		r[subject] = min(cmp.Or(r[subject], forever), max(from, 1))
	}
}

// first returns the earliest time at which a rollup may have covered subject, or forever.
func (r rollUps) first(subject string) int64 {
	if subject == "" && len(r) > 0 {
		return 0
	}
	return min(cmp.Or(r[subject], forever), cmp.Or(r[""], forever))
}

// KeepsAll reports whether the stream had to keep every message until the read-back.
func (s *Stream) KeepsAll() bool {
	return !s.Configs.Ever(since(0), (*streamConfig).Consumes) && len(s.resets()) == 0 &&
		!slices.ContainsFunc(s.Entries, func(e *Entry) bool { return e.Kept <= s.Drain.At })
}

// MayBeTrimmed reports whether an entry may have been removed by a time, and before a later message of
// its subject replaced it or a consumer took it.
func (e *Entry) MayBeTrimmed(by int64) bool { return e.Trimmed <= min(e.goneBy, by) }
