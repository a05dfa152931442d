package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/sut/spelling"
)

var (
	copySkipped = &Rule{"copy-skipped",
		"A mirror or a source skips only messages that its origin has removed (ADR-59, ADR-60)."}
	copyForeign = &Rule{"copy-differs",
		"A mirror or a source stores the messages of its origin that its filter, start and transforms select (ADR-59)."}
	copyOrder   = &Rule{"copy-duplicated", "A source stores each message once, in the order of its origin (ADR-59)."}
	copyStalled = &Rule{"copy-stalled", "A mirror or a source resumes by itself once it can reach its origin (ADR-59)."}
)

func copyRules() []*Rule {
	return []*Rule{copySkipped, copyForeign, copyOrder, copyStalled, republished}
}

// always is the whole record.
var always = span(0, forever)

// link is a mirror or one source of a stream, through all edits.
type link struct {
	source // with the latest start that it ever had

	copy     *stream
	earliest uint64    // start that it ever had
	lives    []*stream // of the origin
}

func (s *stream) links() (all []*link) {
	for _, c := range s.configs.during(always) {
		for _, src := range c.Origins() {
			i := slices.IndexFunc(all, func(l *link) bool { return l.ID() == src.ID() })
			if i < 0 {
				all = append(all, &link{src, s, src.StartSeq, s.lives(s.account, src.Name, always)})
				continue
			}
			l := all[i]
			l.earliest, l.StartSeq = min(l.earliest, src.StartSeq), max(l.StartSeq, src.StartSeq)
			l.StartTime = cmp.Or(l.StartTime, src.StartTime)
		}
	}
	return all
}

// copiers returns the links by which other streams mirror or source this one.
func (s *stream) copiers() (all []*link) {
	for _, other := range s.streams {
		all = append(all, slices.DeleteFunc(other.links(), func(l *link) bool { return !slices.Contains(l.lives, s) })...)
	}
	return all
}

// mayBeCopied notes the removals that copying causes: the hidden consumer of a copy acknowledges
// the messages that it selects, and a copied TTL ends a message as it did in the origin.
func (s *stream) mayBeCopied() {
	consumed, copiers, expiring := s.configs.ever(always, (*streamConfig).Consumes), s.copiers(), s.imports(headerTTL)
	for _, e := range s.entries {
		selects := func(l *link) bool { _, selected := l.Selects(e.Subject); return selected || e.Subject == "" }
		mayBeAcked := consumed && slices.ContainsFunc(copiers, selects)
		mayExpire := expiring && (e.Get(headerTTL) != "" || !e.hasHeaders())
		if mayBeAcked || mayExpire {
			e.remove(since(e.stored.From), "copying")
		}
	}
}

// imports reports whether an origin may have had a message with a header.
func (s *stream) imports(header string) bool {
	return slices.ContainsFunc(s.links(), func(l *link) bool {
		return slices.ContainsFunc(l.lives, func(origin *stream) bool {
			allows := func(c *streamConfig) bool { return c.AllowRollup || c.AllowTTL || c.Copies() }
			sent := func(c *call) bool { return c.effect != no && c.Wire.Get(header) != "" }
			return origin.configs.ever(always, allows) && (origin.generates() || slices.ContainsFunc(origin.all(), sent))
		})
	})
}

// trims reports whether limits may have removed the oldest messages.
func (s *stream) trims() bool {
	return s.configs.ever(always, func(c *streamConfig) bool { return c.MaxMsgs > 0 || c.MaxBytes > 0 || c.MaxAge > 0 })
}

// thins reports whether anything but the retention policy may have removed messages from the
// middle.
func (s *stream) thins() bool {
	return s.imports(headerRollup) || s.imports(headerTTL) ||
		s.configs.ever(always, func(c *streamConfig) bool { return c.MaxPerSubject > 0 }) ||
		slices.ContainsFunc(s.all(), func(c *call) bool {
			return c.effect != no &&
				(c.api == apiPurge || c.api == apiMsgDelete || c.Wire.Get(headerRollup)+c.Wire.Get(headerTTL) != "")
		})
}

// refuses reports whether the stream may turn away a message that the server has for it.
func (s *stream) refuses() bool { return s.refusesWhenFull() || s.refusesWithRoom() }

func (s *stream) refusesWhenFull() bool {
	return s.configs.ever(always, func(c *streamConfig) bool {
		return c.DiscardsNew() && (c.MaxMsgs > 0 || c.MaxBytes > 0 || c.NewPerSubject)
	})
}

func (s *stream) refusesWithRoom() bool {
	return s.Quotas || s.configs.ever(always, func(c *streamConfig) bool { return c.MaxMsgSize > 0 || c.Sealed })
}

// skipsRefused reports whether a copy may go on behind a message that it has refused. A full stream asks its source
// for that message again, and a replicated mirror is never full.
func (s *stream) skipsRefused() bool {
	singleMirror := s.configs.ever(always, func(c *streamConfig) bool { return c.Mirror != nil && c.Replicas <= 1 })
	if singleMirror || !s.atLeast("v2.15.0") {
		return s.refuses()
	}
	return s.refusesWithRoom()
}

// inventory says which sequences a stream had in the audit, once the clients had waited for it.
type inventory struct {
	First   uint64   `json:"first_seq"`
	Last    uint64   `json:"last_seq"`
	Deleted []uint64 `json:"deleted"`

	call *call // that asked for it
}

func (v inventory) contains(seq uint64) bool {
	return v.First <= seq && seq <= v.Last && !slices.Contains(v.Deleted, seq)
}

// inventory returns the first one. Its call is nil if there is none.
func (s *stream) inventory() inventory {
	for _, c := range s.calls {
		if c.api != apiInfo || c.Invoke < s.audit || !strings.Contains(c.Wire.Data, "deleted_details") {
			continue
		}
		if info, ok := answer[struct{ State inventory }](c); ok {
			info.State.call = c
			return info.State
		}
	}
	return inventory{}
}

// atLeast reports whether the servers are of a release or a later one.
func (m *model) atLeast(first string) bool {
	return !spelling.ReleaseBefore(m.Version, first)
}

func (s *stream) judgeCopies() {
	for _, l := range s.links() {
		switch {
		case s.configs.ever(always, func(c *streamConfig) bool { return c.AllowCounter }): // see judgeSum
		case s.inherits || slices.ContainsFunc(l.lives, func(o *stream) bool { return o.inherits }):
			s.report.NotExamined = append(s.report.NotExamined,
				fmt.Sprintf("What %s copied from %s: one of them may have begun again.", s.name, l.Name))
		case s.configs.always(always, func(c *streamConfig) bool { return c.Mirror != nil }):
			l.judgeMirror()
		default:
			l.judgeSource()
		}
	}
}

// position is a sequence in one life of an origin.
type position struct {
	origin *stream
	seq    uint64
}

// trace checks an entry of the copy against the origin's sequence, and returns the life that had
// it. That is nil if the model cannot tell.
func (l *link) trace(e *entry, seq uint64) position {
	var unknown []*stream
	for _, origin := range l.lives {
		switch o := origin.entry(seq); {
		case o == nil || o.Subject == "":
			unknown = append(unknown, origin)
		case o.Data == e.Data || e.Data == "" || o.Data == "": // a client may have seen only the headers
			if len(l.lives) > 1 && (e.Data == "" || o.Data == "") {
				return position{}
			}
			subject, selected := l.Selects(o.Subject)
			transforms := l.copy.configs.ever(always, func(c *streamConfig) bool { return c.Transform != nil })
			started := seq >= l.earliest || len(l.lives) > 1 // some servers lower a start beyond the origin's end
			l.copy.demand(copyForeign, selected && started && (subject == e.Subject || transforms), seenBy(e),
				"%v has sequence %d of %s under %s, against its filter, start or transform.", l.copy, seq, l.Name, e.Subject)
			return position{origin, seq}
		}
	}
	l.copy.demand(copyForeign, len(unknown) > 0 || l.hadBriefly(e, seq), seenBy(e),
		"%v has %q as sequence %d of %s, which has another message there.", l.copy, e.Data, seq, l.Name)
	if len(unknown) == 1 && len(l.lives) == 1 {
		return position{unknown[0], seq}
	}
	return position{}
}

// hadBriefly reports whether the origin acknowledged an entry at a sequence, in a life that the model does not
// know. Deletions that overlap hide such a life.
func (l *link) hadBriefly(e *entry, seq uint64) bool {
	return slices.ContainsFunc(l.lives, func(origin *stream) bool {
		return slices.ContainsFunc(origin.strays, func(c *call) bool {
			return c.api == apiPublish && c.ack.Seq == seq && c.Wire.Data == e.Data
		})
	})
}

// seenBy returns the first operation that showed an entry.
func seenBy(e *entry) []*history.Op {
	if len(e.seen) == 0 {
		return ops(e.by)
	}
	return []*history.Op{e.seen[0].op}
}

// owes reports whether the copy had to get an entry of its origin, if it was ready by a time.
func (l *link) owes(origin *stream, o *entry, by int64) bool {
	_, selected := l.Selects(o.Subject)
	if !selected || o.Subject == "" || o.seq < l.StartSeq {
		return false
	}
	if o.stored.To >= origin.audit || l.mayDeduplicate(origin, o) {
		return false
	}
	return o.removed.From > by || l.drains(origin)
}

// mayDeduplicate reports whether the copy may get the id of an entry twice: from another publish, or by another way.
func (l *link) mayDeduplicate(origin *stream, o *entry) bool {
	id := o.Get(headerID)
	return id != "" && (o.by == nil || len(l.copy.links()) > 1 || slices.ContainsFunc(origin.model.calls,
		func(c *call) bool { return c.Op != o.by.Op && c.effect != no && c.Wire.Get(headerID) == id }))
}

// drains reports whether only this link removes the messages of an origin, after it has stored
// them.
func (l *link) drains(origin *stream) bool {
	return origin.atLeast("v2.14.0") && origin.configs.always(always, (*streamConfig).Consumes) &&
		!origin.trims() && !origin.thins() && len(l.copy.links()) == 1 &&
		!slices.ContainsFunc(origin.all(), func(c *call) bool { return c.consumer != "" })
}

// firstOwed returns the first entry after a position and before a sequence that the copy had to
// get.
func (l *link) firstOwed(after position, before uint64, by int64) *entry {
	for _, o := range after.origin.entries {
		if after.seq < o.seq && o.seq < before && l.owes(after.origin, o, by) {
			return o
		}
	}
	return nil
}

// beginning returns where the copy must begin, if the model knows. An interest stream drops the
// messages that come before the hidden consumer.
func (l *link) beginning() position {
	if len(l.lives) != 1 || l.StartTime != "" ||
		l.lives[0].configs.ever(always, func(c *streamConfig) bool { return c.Retention == semantics.Interest }) {
		return position{}
	}
	return position{origin: l.lives[0]}
}

func (l *link) judgeMirror() {
	s, from, final := l.copy, l.beginning(), l.copy.inventory()
	for _, e := range s.entries {
		if e.Subject != "" {
			if at := l.trace(e, e.seq); from.origin == nil && len(l.lives) == 1 {
				from = at
			}
		}
	}
	if from.origin == nil || final.call == nil {
		return
	}
	l.judgeMirrorGaps(from, final)
	l.judgeEnd(position{from.origin, max(from.seq, final.Last)}, final)
}

// judgeMirrorGaps demands that a mirror has the messages of its origin, from a position up to its own
// last sequence.
func (l *link) judgeMirrorGaps(from position, final inventory) {
	s := l.copy
	if s.thins() || s.skipsRefused() || s.configs.ever(always, (*streamConfig).Consumes) {
		return // the mirror may have made a gap itself
	}
	for _, o := range from.origin.entries {
		if o.seq <= from.seq || o.seq > final.Last {
			continue
		}
		mayBeTrimmed := o.seq <= final.First && s.trims()
		if mayBeTrimmed || !l.owes(from.origin, o, final.call.answered) {
			continue
		}
		if !s.demand(copySkipped, final.contains(o.seq), ops(o.by, final.call),
			"%v skipped sequence %d of its origin. %v had it.", s, o.seq, from.origin) {
			return
		}
	}
}

// judgeSource follows the entries of one source. Behind an entry that no client saw, it no longer
// knows what was copied last.
func (l *link) judgeSource() {
	s, final := l.copy, l.copy.inventory()
	var last position
	var lastEntry *entry
	exact := final.call != nil && final.First <= 1 // a stream that lacks its first message starts a source by time
	if exact {
		last = l.beginning()
	}
	for _, e := range s.entries {
		if final.call != nil && e.seq > final.Last {
			break
		}
		fields := strings.Split(e.Get("Nats-Stream-Source"), " ")
		if len(fields) < 4 || fields[0]+" "+fields[2]+" "+fields[3] != l.ID() {
			exact = exact && (len(fields) >= 4 || e.by != nil)
			continue
		}
		at := l.trace(e, number(fields[1]))
		if at.origin != nil && at.origin == last.origin && l.remembers(lastEntry, s.storedBy(e)) {
			l.judgeStep(last, at, e, exact)
		}
		last, lastEntry, exact = at, e, true
	}
	if !exact || last.origin == nil || final.call == nil {
		return
	}
	endIsKnown := final.Last == 0 || s.entry(final.Last) != nil
	if l.remembers(lastEntry, final.call.answered) && endIsKnown {
		l.judgeEnd(last, final)
	}
}

// storedBy returns a time by which an entry was stored. Its timestamp may tell an earlier one than
// the clients do.
func (s *stream) storedBy(e *entry) int64 {
	if e.time == 0 || s.hadWrongClock() {
		return e.stored.To
	}
	return min(e.stored.To, e.time-s.h.Start.UnixNano()+clockSlack)
}

// remembers reports whether a source still knew at a time that it had copied an entry. Older
// servers know only what the copy still has, and so does one that has crashed. A source that an
// edit has removed may begin again.
func (l *link) remembers(e *entry, at int64) bool {
	if e == nil {
		return true
	}
	s, between := l.copy, span(e.stored.From, at)
	return l.configured(between) && (e.removed.From > at || s.atLeast("v2.15.0") && !s.crashes(between))
}

func (l *link) configured(during Span) bool {
	return l.copy.configs.always(during, func(c *streamConfig) bool {
		return slices.ContainsFunc(c.Origins(), func(src source) bool { return src.ID() == l.ID() })
	})
}

// crashes reports whether a node may have stopped during a span without saving its state.
func (m *model) crashes(during Span) bool {
	return semantics.FaultsWith(m.h, losesBuffers).Overlap(during)
}

func (l *link) judgeStep(last, at position, e *entry, exact bool) {
	s := l.copy
	inOrder := s.demand(copyOrder, at.seq > last.seq, seenBy(e),
		"%v stored sequence %d of %s at %d, after sequence %d.", s, at.seq, l.Name, e.seq, last.seq)
	if inOrder && exact && !s.skipsRefused() {
		o := l.firstOwed(last, at.seq, s.storedBy(e))
		s.demand(copySkipped, o == nil, seenBy(e), "%v skipped sequence %d of a source. %v had it.", s,
			cmp.Or(o, e).seq, at.origin)
	}
}

// judgeEnd demands that the copy had caught up in the audit.
func (l *link) judgeEnd(last position, final inventory) {
	s, now := l.copy, final.call.window()
	limitsAcks := func(c *streamConfig) bool { return strings.Contains(string(c.Fields["consumer_limits"]), "max_ack") }
	if s.refuses() || !last.origin.exists(span(s.audit, now.To)) || !l.configured(now) ||
		last.origin.configs.ever(always, limitsAcks) {
		return
	}
	o := l.firstOwed(last, forever, now.To)
	s.demand(copyStalled, o == nil, ops(final.call),
		"%v had not copied sequence %d of its origin after the faults. %v had it.", s, cmp.Or(o, &entry{}).seq, last.origin)
}
