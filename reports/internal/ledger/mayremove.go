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
// [Entry.KeptUntil] starts at forever, and each cause of removal lowers it: stream deletion, purge,
// expiry, rollup and limits. A time that is too early can hide a loss. A time that is too late
// reports a false one, so every doubt is resolved towards the earlier time.
//
// The checkers of key-value buckets allow for the history limit themselves, so they use [Entry.TrimmableAt], the same
// bound without the stream's initial max_msgs_per_subject. TrimmableWithoutRollupAt also leaves out rollups. goneBy is
// the opposite bound: the time by which the message was certainly removed.
//
// An [Entry] is one message of a stream. The read-back is the harness's read of the whole stream at the end of the run.
// An incarnation is the stream's lifetime between two resets, that is, deletions or rollbacks.

// findRemovals sets each entry's removal bounds. Removal by consumers does not lower KeptUntil, and is
// handled by [Stream.AbsenceReason].
func (s *Stream) findRemovals() {
	s.findSurvivors()
	s.countUnseenSequences()
	for _, e := range s.Entries {
		e.KeptUntil, e.TrimmableAt, e.TrimmableWithoutRollupAt = forever, forever, forever
		e.goneBy = min(s.expiredBy(e), s.consumedBy(e))
		e.allowRemovalFrom(s.earliestDeletion(e), Deleted)
		e.allowRemovalFrom(s.earliestPurge(e), Purged)
		e.allowRemovalFrom(s.earliestExpiry(e), e.expiryReason())
	}
	s.applyRollups()
	s.applySubjectLimit()
	s.applyLimit(semantics.MaxMsgs, MaxMsgs)
	s.applyLimit(semantics.MaxBytes, MaxBytes)
}

// allowRemovalFrom records that the entry may be removed from time t on.
func (e *Entry) allowRemovalFrom(t int64, why Reason) {
	e.TrimmableAt = min(e.TrimmableAt, max(t, e.Stored.From))
	if why != RolledUp {
		e.TrimmableWithoutRollupAt = min(e.TrimmableWithoutRollupAt, max(t, e.Stored.From))
	}
	e.lowerKeptUntil(t, why)
}

// lowerKeptUntil is like allowRemovalFrom, but lowers only KeptUntil. It is called directly for the stream's initial
// max_msgs_per_subject, which [Entry.TrimmableAt] ignores.
func (e *Entry) lowerKeptUntil(t int64, why Reason) {
	if until := max(t, e.Stored.From); until < e.KeptUntil {
		e.KeptUntil, e.removalReason = until, why
	}
}

// expiryReason returns the setting under which the entry expires.
func (e *Entry) expiryReason() Reason {
	if e.ttl > 0 && e.ttl < forever {
		return TTL
	}
	return MaxAge
}

// findSurvivors notes for each entry whether an older message is in the read-back (olderSurvived). max_msgs, max_bytes
// and max_age remove the oldest messages first, so they cannot explain a missing message if an older one survived.
func (s *Stream) findSurvivors() {
	incarnation := s.lastIncarnation()
	older := false
	for _, e := range s.Entries {
		e.olderSurvived = older && e.Incarnation == incarnation
		// A message below the read-back's first sequence was read, but then removed while later messages were read.
		stayed := e.InReadBack && e.Seq >= s.ReadBack.First
		if stayed && e.Incarnation == incarnation && e.ttl != forever { // max_age spares a message with the TTL "never"
			older = true
		}
	}
}

// countUnseenSequences counts for each entry the later sequences that no client saw (laterUnseenCount), and notes when
// the first of them can have been stored (unseenFrom). Those messages may have evicted the entry too. For example, if
// clients saw 3, 4 and 7, and the stream ends at 8, the count is 3 for the first two entries and 1 for the third.
func (s *Stream) countUnseenSequences() {
	incarnation := s.lastIncarnation()
	next := s.ReadBack.Last + 1 // the lowest known sequence after e
	var unseenAfter int64
	var unseenFrom int64
	for _, e := range slices.Backward(s.Entries) {
		if e.Incarnation < incarnation { // the last sequence of an earlier incarnation is unknown
			incarnation = e.Incarnation
			unseenAfter += s.maxUnseenMessages()
			next, unseenFrom = 0, 0
		}
		if e.Seq != 0 {
			if seqsBetween(e.Seq, next) > 0 {
				unseenFrom = e.Stored.From
			}
			unseenAfter += seqsBetween(e.Seq, next)
			next = e.Seq
			e.unseenFrom = unseenFrom
		}
		e.laterUnseenCount = unseenAfter + seqsBetween(e.minSeq, next)
	}
}

// unboundedCount stands for an unknown number of messages. It is more than any history has.
const unboundedCount = 1 << 32

// seqsBetween returns the number of sequences strictly between a and b, at most unboundedCount.
func seqsBetween(a, b uint64) int64 {
	end := max(b, a+1) // keeps the unsigned difference from wrapping
	return int64(min(end-a-1, unboundedCount))
}

// maxUnseenMessages returns how many messages the stream may have stored without a client seeing them.
func (s *Stream) maxUnseenMessages() int64 {
	if s.MayHold(history.Foreign) { // messages that no test client sent
		return unboundedCount
	}
	return int64(len(s.Entries) - len(s.byValueAndSeq)) // the entries without a known sequence
}

// earliestDeletion returns the earliest time at which a stream deletion may have permanently
// removed an entry, or forever.
func (s *Stream) earliestDeletion(e *Entry) int64 {
	for i, change := range s.changes {
		// Skip a deletion that had taken effect on all nodes before the entry was stored.
		if change.Kind != history.ChangeDeleted || s.effectSpan(change).To < e.Stored.From {
			continue
		}
		recreatesBeforeEntry := func(next history.Change) bool {
			streamExists, confirmed := next.After != "", next.Seen // After is the resulting configuration
			return streamExists && confirmed && next.To < e.Stored.From
		}
		if s.tookEffectPromptly(change) && slices.ContainsFunc(s.changes[i+1:], recreatesBeforeEntry) {
			continue // the entry was stored in a later incarnation
		}
		// The loss is not permanent if a confirmed restore brought the entry back from a backup, or if the stream is a
		// mirror or has sources and can copy the entry from its origin again.
		restore, restored := s.restoredAfter(change.To)
		inBackup := restored && restore.Seen && e.Stored.To < restore.BackupAt && restore.BackupAt < change.From
		copiedAgain := e.Origin != nil && e.Origin.InReadBack && s.Exists()
		if !inBackup && !copiedAgain {
			return change.From
		}
	}
	return forever
}

// earliestPurge returns the earliest time at which a purge may have removed an entry.
func (s *Stream) earliestPurge(e *Entry) int64 {
	t := int64(forever)
	for c := range s.purges.of(e) {
		// If the sequence is unknown, assume the lowest one in the purge's range that it can have.
		seq := cmp.Or(e.Seq, max(e.minSeq, c.FirstSeq))
		if c.Removes(seq, e.Subject) && s.effectSpan(c).To >= e.Stored.From {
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
	for _, period := range s.Configs.since(e.Stored.From) {
		life := period.config.Lifetime(e.ttl).Least
		if life == forever {
			continue
		}
		t := s.unstable.EarliestExpiry(e.Stored.From, life) // allows for clock faults and unstable periods
		if e.olderSurvived && e.ttl == 0 && !period.config.AllowTTL {
			t = max(t, s.ReadBack.At+1) // max_age would have removed the older message first
		}
		if t <= period.To {
			earliest = min(earliest, max(t, period.From))
		}
	}
	return earliest
}

// applyRollups records when a message with a Nats-Rollup header may have removed older entries.
func (s *Stream) applyRollups() {
	if !s.Configs.Ever(wholeRun, func(c *streamConfig) bool { return c.AllowRollup }) {
		return
	}
	newer := rollUps{}      // the rollups with a higher sequence than the current entry
	withoutSeq := rollUps{} // those with an unknown sequence, which may be any unseen one
	for _, e := range s.Entries {
		if e.Seq == 0 {
			withoutSeq.add(e, e.Stored.From)
		}
	}
	from := s.storedFrom()
	for i, e := range slices.Backward(s.Entries) {
		e.allowRemovalFrom(newer.earliest(e.Subject), RolledUp)
		if e.laterUnseenCount > 0 {
			e.allowRemovalFrom(withoutSeq.earliest(e.Subject), RolledUp)
		}
		if e.Seq != 0 {
			newer.add(e, from[i])
		}
	}
}

// storedFrom returns the earliest time at which each entry can have been stored. A message that no
// client sent, such as a delete marker, was stored after the messages with lower sequences.
func (s *Stream) storedFrom() []int64 {
	from := make([]int64, len(s.Entries))
	var latest int64
	for i, e := range s.Entries {
		from[i] = e.Stored.From
		if e.Publish == nil && e.InReadBack && len(s.Inventories) > 0 {
			from[i] = max(e.Stored.From, latest)
		}
		if s.hasKnownPosition(e) {
			latest = max(latest, e.Stored.From)
		}
	}
	return from
}

// rollUps maps a subject to the earliest time of a rollup. The key "" is for rollups of the whole
// stream.
type rollUps map[string]int64

// add records e, stored at from or later, if it is a rollup.
func (r rollUps) add(e *Entry, from int64) {
	header := e.rollup
	if e.Publish != nil {
		header = e.Publish.Rollup
	}
	if subject, rolls := semantics.RollUpFilter(header, e.Subject); rolls {
		from = max(from, 1) // 0 stands for no rollup
		r[subject] = min(cmp.Or(r[subject], forever), from)
	}
}

// earliest returns the earliest time at which a rollup may have covered subject, or forever.
func (r rollUps) earliest(subject string) int64 {
	if subject == "" && len(r) > 0 {
		return 0 // the subject is unknown, so any rollup may have covered it
	}
	return min(cmp.Or(r[subject], forever), cmp.Or(r[""], forever))
}

// KeepsAll reports whether the stream had to keep every message until the read-back.
func (s *Stream) KeepsAll() bool {
	return !s.Configs.Ever(wholeRun, (*streamConfig).RemovesOnAck) && len(s.resets()) == 0 &&
		!slices.ContainsFunc(s.Entries, func(e *Entry) bool { return e.KeptUntil <= s.ReadBack.At })
}

// MayBeTrimmed reports whether an entry may have been removed by a time, and before a later message of
// its subject replaced it or a consumer took it.
func (e *Entry) MayBeTrimmed(by int64) bool { return e.TrimmableAt <= min(e.goneBy, by) }
