package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file works out which messages a copy may hold. A copy is a stream that mirrors or sources another stream, its
// origin; in this file the receiver s is usually the copy. Each origin message ([Entry]) that a link may select
// becomes an entry of the copy, without a sequence. copied.go then decides which of them are required, so that
// checkers can report them as lost.
//
// The time of a configuration update is known only roughly, so several configurations may have applied at one time.
// Configs.Ever tests whether any of them satisfies a condition. The read-back is what a stream held at the end of the
// run, and an entry's Stored is the span of time within which it was stored.
//
// Being selected by a link's filters is not enough to set Entry.selected. That field means that the link had to copy
// the message, provided that the origin kept it long enough.

// maxSourceHeaderBytes is an upper bound on the bytes that a source adds to a message.
const maxSourceHeaderBytes = 512

// Link is a stream's mirror configuration or one of its sources.
type Link struct {
	semantics.Source
	Origin *Stream // nil if the history does not describe the origin
	cyclic bool    // the origin also copies this stream, directly or indirectly
	// lapsesAt is the time from which the origin's new messages need not be copied, or forever. WhyIncomplete
	// explains that, or a nil Origin, for reports.
	lapsesAt      int64
	WhyIncomplete string

	filteredOut uint64 // the number of origin sequences that the filters certainly exclude
}

// originKey returns the key of a mirror's or source's origin in [history.Use.Origins].
func originKey(src semantics.Source) string { return history.OriginKey(src.Name, src.External.API) }

// matches reports whether a source copies the same messages as the link.
func (l *Link) matches(src semantics.Source) bool {
	return originKey(l.Source) == originKey(src) && l.Consumer == src.Consumer && l.Filter == src.Filter &&
		slices.Equal(l.Transforms, src.Transforms)
}

// consumerSelects reports whether the link's named consumer may select an entry of the origin, and whether it must. The
// filters and the start of such a link are settings of that consumer. A link without a named consumer selects all.
func (l *Link) consumerSelects(original *Entry) (may, must bool) {
	if l.Consumer.Name == "" {
		return true, true
	}
	c := l.Origin.Consumers[l.Consumer.Name]
	if c == nil { // the history does not describe the consumer
		return true, false
	}
	return c.MaySelect(original.Subject, wholeRun), c.MustSelect(original, c.WaitedUntil)
}

// isCopiedThrough reports whether a mirror or source may read s through the named consumer. It compares only names,
// because the history cannot always tell to which account or domain a link leads.
func (s *Stream) isCopiedThrough(consumer string) bool {
	namesConsumer := func(src semantics.Source) bool { return src.Name == s.Name && src.Consumer.Name == consumer }
	hasSuchLink := func(c *streamConfig) bool { return slices.ContainsFunc(c.Origins(), namesConsumer) }
	for _, other := range s.Streams {
		if other.Configs.Ever(wholeRun, hasSuchLink) {
			return true
		}
	}
	return false
}

// findLinks fills s.Links with every mirror or source that the stream may have had.
func (s *Stream) findLinks() {
	for _, version := range s.Configs {
		if version.config == nil {
			continue
		}
		for _, src := range version.config.Origins() {
			if !slices.ContainsFunc(s.Links, func(l *Link) bool { return l.matches(src) }) {
				s.Links = append(s.Links, &Link{Source: src, Origin: s.Streams[s.Origins[originKey(src)]], lapsesAt: forever})
			}
		}
	}
}

// addCopied adds an entry for each message that a link may have copied.
func (s *Stream) addCopied(read ReadBackFunc) error {
	s.findLinks()
	for _, l := range s.Links {
		if l.Origin == nil {
			l.WhyIncomplete = fmt.Sprintf("the run has no stream %s in the account and domain that %s copies from", l.Name,
				s.Target)
			continue
		}
		l.cyclic = l.Origin.reaches(s, len(s.Streams))
		if err := l.Origin.Load(read); err != nil {
			return err
		}
		l.findLapse(s.Configs.Latest().Mirror != nil)
		for originIndex, original := range slices.Clone(l.Origin.Entries) {
			s.addCopy(l, original, originIndex)
		}
	}
	s.relaxEqualCopies()
	s.findRequiredCopies()
	return nil
}

// relaxEqualCopies requires at most one of the copies that have the same payload, and forgets their order.
// Deduplication may drop all but one of them, and no client can tell which.
func (s *Stream) relaxEqualCopies() {
	for _, samePayload := range s.ByValue {
		for i, e := range samePayload {
			if e.IsCopy() && len(samePayload) > 1 {
				e.selected = e.selected && i == 0
				e.OriginIndex = -1
			}
		}
	}
}

// reaches reports whether s copies the stream to, through at most hops intermediate streams.
func (s *Stream) reaches(to *Stream, hops int) bool {
	for _, src := range s.Configs.Latest().Origins() {
		from := s.Streams[s.Origins[originKey(src)]]
		if from == to {
			return true
		}
		if from != nil && hops > 0 && from.reaches(to, hops-1) {
			return true
		}
	}
	return false
}

// findLapse sets lapsesAt and WhyIncomplete from the first change to the origin that the link cannot follow.
func (l *Link) findLapse(mirror bool) {
	for _, c := range l.Origin.changes {
		switch {
		case c.Kind == history.ChangeRestored:
			l.WhyIncomplete = "was restored from a backup, and reuses sequences that were already copied"
		case c.Kind != history.ChangeCreated:
			continue
		case mirror:
			l.WhyIncomplete = "was created again, and a mirror cannot go back to its first sequence"
		case l.Origin.Configs.Latest().Retention == semantics.Interest:
			l.WhyIncomplete = "was created again with interest retention, and drops messages until the " +
				"source has a consumer on it"
		default: // any other source follows an origin that was created again
			continue
		}
		l.lapsesAt = c.From
		l.WhyIncomplete = l.Origin.Target + " " + l.WhyIncomplete
		return
	}
}

// addCopy adds the copy of an origin's entry, unless the link's filters certainly exclude it. originIndex is the
// entry's index in the origin.
func (s *Stream) addCopy(l *Link, original *Entry, originIndex int) {
	subject, passesFilters := l.Selects(original.Subject)
	consumerMaySelect, consumerMustSelect := l.consumerSelects(original)
	if original.Subject == "" { // the subject is unknown, so a filter may or may not select it
		subject = ""
		passesFilters = l.Filter == "" && len(l.Transforms) == 0
	} else if !passesFilters || !consumerMaySelect {
		if l.Origin.hasKnownPosition(original) && !l.cyclic { // the entries of a cycle are not sorted yet
			l.filteredOut++
		}
		return
	}
	if !l.Origin.hasKnownPosition(original) {
		originIndex = -1 // the order is unknown
	}
	_, restored := l.Origin.restoredAfter(original.Stored.From)
	s.add(&Entry{
		Stored:      since(original.Stored.From),
		Value:       original.Value,
		Subject:     s.StoredSubject(subject, since(original.Stored.From)),
		ttl:         original.ttl,
		Publish:     original.Publish,
		AtMostOnce:  original.AtMostOnce && !restored && !l.cyclic, // a restore or a cycle may present it again
		selected:    passesFilters && consumerMustSelect && s.mustCopy(l, original),
		Link:        l,
		Origin:      original,
		OriginIndex: originIndex,
		filteredOut: l.filteredOut,
		bytes:       s.maxStoredSize(original.bytes, true /* copied */),
	})
}

// linkNeededFrom returns the time from which a link must have existed for the copy of original to be required. That is
// normally when the origin stored the message. But a link with an explicit start also copies older messages, so if the
// origin kept the message to the end, it is enough that a later update added the link.
func (s *Stream) linkNeededFrom(l *Link, original *Entry) int64 {
	from := original.Stored.From
	hasExplicitStart := l.StartSeq != 0 || l.StartTime != ""
	if !hasExplicitStart || !original.InReadBack {
		return from
	}
	for _, version := range s.Configs {
		if version.config != nil && version.To < forever && !slices.ContainsFunc(version.config.Origins(), l.matches) {
			from = max(from, version.To+1)
		}
	}
	return from
}

// mustCopy reports whether a link had to copy a message that its filters select, provided that the
// origin kept the message long enough.
func (s *Stream) mustCopy(l *Link, original *Entry) bool {
	start, _ := time.Parse(time.RFC3339, l.StartTime) // zero if unset
	afterStart := original.Seq >= l.StartSeq && s.isAfterWallTime(original.Stored.From, start)
	if original.Seq == 0 || !afterStart || original.Stored.To >= l.lapsesAt {
		return false // it may never have been stored, or may lie outside the range that the link copies
	}
	// A stream of the user's application is described only at the end, so its creation time is unknown. The origin
	// may have removed the message before then.
	if s.App && !original.InReadBack && !l.Origin.onlyCopyCanRemove(original) {
		return false
	}
	refuses := func(c *streamConfig) bool {
		return !slices.ContainsFunc(c.Origins(), l.matches) || copyMayBeTooLarge(original, c)
	}
	if s.Configs.Ever(since(s.linkNeededFrom(l, original)), refuses) {
		return false // the link may not have existed, or the message may not have fitted
	}
	if l.cyclic && original.Origin != nil {
		return false // in a cycle, only messages that were published to the origin itself are required
	}
	// The copy may have been deleted or rolled back after the origin stored the message.
	if slices.ContainsFunc(s.resets(), func(c history.Change) bool { return s.effectSpan(c).To >= original.Stored.From }) {
		return original.InReadBack && l.lapsesAt == forever // the new stream begins with what the origin has then
	}
	return true
}

// copyMayBeTooLarge reports whether the copy of an entry may exceed max_msg_size.
func copyMayBeTooLarge(original *Entry, c *streamConfig) bool {
	if c.MaxMsgSize <= 0 {
		return false
	}
	sizeUnknown := original.Publish == nil || original.Publish.Bytes == 0
	return sizeUnknown || int64(original.Publish.Bytes+maxSourceHeaderBytes) > c.MaxMsgSize
}

// MayBeCopied reports whether another stream may mirror or source a subject from s. An empty subject
// stands for any subject.
func (s *Stream) MayBeCopied(subject string) bool {
	for _, other := range s.Streams {
		copiesSubject := func(src semantics.Source) bool {
			_, selected := src.Selects(subject)
			if c := s.Consumers[src.Consumer.Name]; c != nil {
				selected = selected && c.MaySelect(subject, wholeRun)
			}
			return s.isKnownAs(other.Origins[originKey(src)]) && (selected || subject == "")
		}
		hasSuchLink := func(c *streamConfig) bool { return slices.ContainsFunc(c.Origins(), copiesSubject) }
		if other.Configs.Ever(wholeRun, hasSuchLink) {
			return true
		}
	}
	return false
}

// LacksRequiredCopy reports whether the stream must have a copy of a message, and has none.
func (s *Stream) LacksRequiredCopy(e *Entry) bool {
	return e.IsCopy() && !s.holds(e.Value) && s.Lost(e)
}

// ProvablyCopied reports whether the ledger would require a copied entry, and know its subject,
// even if no client had seen it in the copy.
func (s *Stream) ProvablyCopied(e *Entry) bool {
	subject, selected := e.Link.Selects(e.Origin.Subject)
	subjectKnown := selected && e.Origin.Subject != "" && s.StoredSubject(subject, since(e.Stored.From)) != ""
	if !subjectKnown || !e.mustBeCopied || !s.MustHold(e) {
		return false
	}
	limited := func(c *streamConfig) bool { return c.RemovesOnAck() || max(c.MaxPerSubject, c.MaxMsgs, c.MaxBytes) > 0 }
	rollsUp := e.Publish != nil && e.Publish.Rollup != ""
	return !s.Configs.Ever(wholeRun, limited) && len(s.purges) == 0 && !rollsUp
}

// onlyCopyCanRemove reports whether s is a work queue from which only a mirror or source can have removed an entry.
// Here s is the origin.
func (s *Stream) onlyCopyCanRemove(e *Entry) bool {
	for _, c := range s.Consumers {
		if c.fullyObserved() && c.mayBeDone(e) {
			return false
		}
	}
	// No limit may have removed it before the final read-back, and the history must not lack any of the application's
	// acks.
	return s.Configs.Latest().Retention == semantics.WorkQueue && e.KeptUntil > s.ReadBack.At && !s.trafficTruncated
}
