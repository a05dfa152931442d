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

// This file and limits.go say when a message may be gone.

// findRemovals sets how long each entry is certainly kept. What consumers remove is left to
// [Stream.Excuse].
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

// mayRemove notes that an entry may be removed from a time on.
func (e *Entry) mayRemove(t int64, why Reason) {
	e.Trimmed = min(e.Trimmed, max(t, e.From))
	if why != RolledUp {
		e.Limited = min(e.Limited, max(t, e.From))
	}
	e.mayRemoveBySubjectLimit(t, why)
}

// mayRemoveBySubjectLimit is trim for the removals that [Entry.Trimmed] leaves out.
func (e *Entry) mayRemoveBySubjectLimit(t int64, why Reason) {
	if until := max(t, e.From); until < e.Kept {
		e.Kept, e.removedBy = until, why
	}
}

// expiryReason is the setting by which an entry expires.
func (e *Entry) expiryReason() Reason {
	if e.ttl > 0 && e.ttl < forever {
		return TTL
	}
	return MaxAge
}

// findSurvivors marks the entries that an older message has outlasted. Limits and max_age remove the
// oldest first, so they explain no such hole in the read-back. It also counts the sequences that no client saw.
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
		if e.Epoch < epoch { // that stream's end was not read
			epoch, next, unseenAfter, unseenFrom = e.Epoch, 0, unseenAfter+s.maxUnseenMessages(), 0
		}
		if e.Seq != 0 {
			if between(e.Seq, next) > 0 {
				unseenFrom = e.From
			}
			next, unseenAfter, e.unseenFrom = e.Seq, unseenAfter+between(e.Seq, next), unseenFrom
		}
		e.unseenAfter = unseenAfter + between(e.minSeq, next)
	}
}

// unboundedCount is more messages than any record has.
const unboundedCount = 1 << 32

// between counts the sequences between two others.
func between(a, b uint64) int64 { return int64(min(max(b, a+1)-a-1, unboundedCount)) }

// maxUnseenMessages returns how many messages the stream may have stored without a client seeing them.
func (s *Stream) maxUnseenMessages() int64 {
	if s.MayHold(history.Foreign) {
		return unboundedCount
	}
	return int64(len(s.Entries) - len(s.bySeq))
}

// earliestDeletion returns the earliest time at which a deletion of the stream may have taken an entry for good.
func (s *Stream) earliestDeletion(e *Entry) int64 {
	for i, c := range s.changes {
		if c.Kind != history.ChangeDeleted || s.effectSpan(c).To < e.From {
			continue
		}
		if s.tookEffectPromptly(c) && slices.ContainsFunc(s.changes[i+1:], func(next history.Change) bool {
			return next.After != "" && next.Seen && next.To < e.From
		}) {
			continue // it went to the stream that came next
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

// purgeIndex has the purges of a stream by their subject, or by "" for those of several. An object store
// makes one for each object that it deletes.
type purgeIndex map[string][]history.Change

func (p purgeIndex) add(c history.Change) {
	subject := c.Subject
	if strings.ContainsAny(subject, "*>") {
		subject = ""
	}
	p[subject] = append(p[subject], c)
}

// of yields those that may be about an entry.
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

// rollUp lets messages with the header Nats-Rollup replace older ones.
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

// storedFrom returns the earliest time at which each entry can have been stored. One that no client sent, such as
// a delete marker, came after those with lower sequences.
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

// rollUps has the earliest of some roll-ups, by their subject, or by "" for those of all.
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

func (r rollUps) first(subject string) int64 {
	if subject == "" && len(r) > 0 {
		return 0
	}
	return min(cmp.Or(r[subject], forever), cmp.Or(r[""], forever))
}

// KeepsAll reports whether the stream may have removed nothing.
func (s *Stream) KeepsAll() bool {
	return !s.Configs.Ever(since(0), (*streamConfig).Consumes) && len(s.resets()) == 0 &&
		!slices.ContainsFunc(s.Entries, func(e *Entry) bool { return e.Kept <= s.Drain.At })
}

// MayBeTrimmed reports whether an entry may have been removed by a time, and before a later message of
// its subject replaced it or a consumer took it.
func (e *Entry) MayBeTrimmed(by int64) bool { return e.Trimmed <= min(e.goneBy, by) }
