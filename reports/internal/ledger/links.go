package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file derives a copy's entries from its origins. Each origin entry that a link may select
// becomes an entry of the copy, without a sequence. copied.go then decides which of them are
// required.

// maxSourceHeaderBytes is an upper bound on the bytes that a source adds to a message.
const maxSourceHeaderBytes = 512

// Link is a stream's mirror configuration or one of its sources.
type Link struct {
	semantics.Source
	Origin *Stream // nil if the history does not describe the origin
	cyclic bool    // the origin also copies this stream, directly or indirectly
	// lapsesAt is the time from which the origin's new messages need not be copied, or forever. Why
	// explains that, or a nil Origin, for reports.
	lapsesAt int64
	Why      string

	filteredOut uint64 // the number of origin sequences that the filters certainly exclude
}

func originKey(src semantics.Source) string { return history.OriginKey(src.Name, src.External.API) }

// same reports whether a source copies the same messages as the link.
func (l *Link) same(src semantics.Source) bool {
	return originKey(l.Source) == originKey(src) && l.Filter == src.Filter && slices.Equal(l.Transforms, src.Transforms)
}

// addCopied adds an entry for each message that a link may have copied.
func (s *Stream) addCopied(read Reader) error {
	for _, v := range s.Configs {
		if v.config == nil {
			continue
		}
		for _, src := range v.config.Origins() {
			if !slices.ContainsFunc(s.Links, func(l *Link) bool { return l.same(src) }) {
				s.Links = append(s.Links, &Link{Source: src, Origin: s.Streams[s.Origins[originKey(src)]], lapsesAt: forever})
			}
		}
	}
	for _, l := range s.Links {
		if l.Origin == nil {
			l.Why = fmt.Sprintf("the run has no stream %s where %s looks for it", l.Name, s.Target)
			continue
		}
		l.cyclic = l.Origin.reaches(s, len(s.Streams))
		if err := l.Origin.Load(read); err != nil {
			return err
		}
		l.findLapse(s.Configs.Latest().Mirror != nil)
		for rank, o := range slices.Clone(l.Origin.Entries) {
			s.addCopy(l, o, rank)
		}
	}
	for _, same := range s.ByValue {
		for i, e := range same { // deduplication may drop all but one, and no client can tell which
			if e.Link != nil && len(same) > 1 {
				e.selected, e.Rank = e.selected && i == 0, -1
			}
		}
	}
	s.findRequiredCopies()
	return nil
}

// reaches reports whether s copies the stream to, through at most hops intermediate streams.
func (s *Stream) reaches(to *Stream, hops int) bool {
	for _, src := range s.Configs.Latest().Origins() {
		if from := s.Streams[s.Origins[originKey(src)]]; from == to || from != nil && hops > 0 && from.reaches(to, hops-1) {
			return true
		}
	}
	return false
}

// findLapse sets lapsesAt and Why from the first change to the origin that the link cannot follow.
func (l *Link) findLapse(mirror bool) {
	for _, c := range l.Origin.changes {
		switch {
		case c.Kind == history.ChangeRestored:
			l.Why = "was restored, and gives out sequences that were copied before"
		case c.Kind != history.ChangeCreated:
			continue
		case mirror:
			l.Why = "was created again, and a mirror cannot go back to its first sequence"
		case l.Origin.Configs.Latest().Retention == semantics.Interest:
			l.Why = "was created again, and drops messages until the source shows its interest"
		default:
			continue
		}
		l.lapsesAt, l.Why = c.From, l.Origin.Target+" "+l.Why
		return
	}
}

// addCopy adds the copy of origin entry o, unless the link's filters certainly exclude it.
func (s *Stream) addCopy(l *Link, o *Entry, rank int) {
	subject, copied := l.Selects(o.Subject)
	if o.Subject == "" { // a filter may or may not select it
		subject, copied = "", l.Filter == "" && len(l.Transforms) == 0
	} else if !copied {
		if l.Origin.hasKnownPosition(o) && !l.cyclic { // the entries of a cycle are not sorted yet
			l.filteredOut++
		}
		return
	}
	if !l.Origin.hasKnownPosition(o) {
		rank = -1
	}
	_, restored := l.Origin.restoredAfter(o.From)
	s.add(&Entry{Span: since(o.From), Value: o.Value, Subject: s.Stores(subject, since(o.From)), ttl: o.ttl, Op: o.Op,
		Once: o.Once && !restored && !l.cyclic, selected: copied && s.mustCopy(l, o), Link: l, Origin: o,
		Rank: rank, filteredOut: l.filteredOut, bytes: s.maxStoredSize(o.bytes, true)})
}

// linkNeededFrom returns the time from which a link must have existed for o to be required. A link
// with an explicit start also copies what the origin held before an update added the link.
func (s *Stream) linkNeededFrom(l *Link, o *Entry) int64 {
	from := o.From
	if l.StartSeq == 0 && l.StartTime == "" || !o.Present {
		return from
	}
	for _, v := range s.Configs {
		if v.config != nil && v.To < forever && !slices.ContainsFunc(v.config.Origins(), l.same) {
			from = max(from, v.To+1)
		}
	}
	return from
}

// mustCopy reports whether a link had to copy a message that its filters select, provided that the
// origin kept the message long enough.
func (s *Stream) mustCopy(l *Link, o *Entry) bool {
	start, _ := time.Parse(time.RFC3339, l.StartTime) // zero if unset
	if o.Seq == 0 || o.Seq < l.StartSeq || !s.after(o.From, start) || o.To >= l.lapsesAt {
		return false
	}
	if s.App && !o.Present && !l.Origin.waitsForCopy(o) { // the copy's creation time is unknown
		return false
	}
	refuses := func(c *streamConfig) bool {
		return !slices.ContainsFunc(c.Origins(), l.same) || copyMayBeTooLarge(o, c)
	}
	if s.Configs.Ever(since(s.linkNeededFrom(l, o)), refuses) || l.cyclic && o.Origin != nil {
		return false
	}
	if slices.ContainsFunc(s.resets(), func(c history.Change) bool { return s.effectSpan(c).To >= o.From }) {
		return o.Present && l.lapsesAt == forever // the new stream begins with what the origin has then
	}
	return true
}

// copyMayBeTooLarge reports whether the copy of an entry may exceed max_msg_size.
func copyMayBeTooLarge(o *Entry, c *streamConfig) bool {
	if c.MaxMsgSize <= 0 {
		return false
	}
	sizeUnknown := o.Op == nil || o.Op.Bytes == 0
	return sizeUnknown || int64(o.Op.Bytes+maxSourceHeaderBytes) > c.MaxMsgSize
}

// CopiedAway reports whether another stream may mirror or source a subject from s.
func (s *Stream) CopiedAway(subject string) bool {
	for _, to := range s.Streams {
		if to.Configs.Ever(since(0), func(c *streamConfig) bool {
			return slices.ContainsFunc(c.Origins(), func(src semantics.Source) bool {
				_, copied := src.Selects(subject)
				return s.isReadAs(to.Origins[originKey(src)]) && (copied || subject == "")
			})
		}) {
			return true
		}
	}
	return false
}

// Lacks reports whether the stream must have a copy of a message, and has none.
func (s *Stream) Lacks(e *Entry) bool {
	return e.Link != nil && !s.holds(e.Value) && s.Lost(e)
}

// ProvablyCopied reports whether the ledger would require a copied entry, and know its subject,
// even if no client had seen it in the copy.
func (s *Stream) ProvablyCopied(e *Entry) bool {
	subject, copied := e.Link.Selects(e.Origin.Subject)
	subjectKnown := copied && e.Origin.Subject != "" && s.Stores(subject, since(e.From)) != ""
	if !subjectKnown || !e.mustBeCopied || !s.MustHold(e) {
		return false
	}
	limited := func(c *streamConfig) bool { return c.Consumes() || max(c.MaxPerSubject, c.MaxMsgs, c.MaxBytes) > 0 }
	rollsUp := e.Op != nil && e.Op.Rollup != ""
	return !s.Configs.Ever(since(0), limited) && len(s.purged) == 0 && !rollsUp
}

// waitsForCopy reports whether only a copy can have taken an entry out of a work queue.
func (s *Stream) waitsForCopy(e *Entry) bool {
	for _, c := range s.Consumers {
		if c.fullyObserved() && c.mayBeDone(e) {
			return false
		}
	}
	return s.Configs.Latest().Retention == semantics.WorkQueue && e.Kept > s.Drain.At && !s.trafficTruncated
}
