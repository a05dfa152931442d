package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks mirrors and sources (NATS ADR-59 and ADR-60). A "copy" is a stream that mirrors or
// sources another stream, and the "origin" is the stream that it reads from.
//
// Each message of a copy is traced back to its origin: in a mirror by its sequence, and in a
// sourcing stream by its Nats-Stream-Source header. The copy must hold the origin's messages in
// order, must not skip any, and must have caught up by the audit.
//
// Replication is asynchronous, so a gap is a violation only if the origin certainly still had the
// message. For example, if the copy goes from origin sequence 4 to 6, that is wrong only if nothing
// can have removed 5 from the origin before the copy stored 6.
//
// A stream value is one incarnation: the lifetime of a stream between deletions or permitted data losses. An entry is
// what the model knows about one of its sequences, including the spans within which the message was stored and
// removed. Its Subject is empty if no client saw the message. The audit is the last phase of a run, in which the
// clients read everything back after the faults.

var (
	copySkipped = &Rule{"copy-skipped",
		"A mirror or a source skips only messages that its origin has removed (ADR-59, ADR-60)."}
	copyDiffers = &Rule{"copy-differs",
		"A mirror or a source stores the messages of its origin that its filter, start and transforms select (ADR-59)."}
	copyDuplicated = &Rule{"copy-duplicated", "A source stores each message once, in the order of its origin (ADR-59)."}
	copyStalled    = &Rule{"copy-stalled", "A mirror or a source resumes by itself once it can reach its origin (ADR-59)."}
)

func copyRules() []*Rule {
	return []*Rule{copySkipped, copyDiffers, copyDuplicated, copyStalled, republishDiffers}
}

// A link is the mirror setting or one source of a stream, merged over all versions of the stream's
// configuration.
type link struct {
	source // the setting; its StartSeq is the highest that it ever had

	copy        *stream   // the stream that mirrors or sources
	minStartSeq uint64    // the lowest StartSeq that it ever had
	origins     []*stream // all incarnations of the origin
}

// upstreamLinks returns the links through which s mirrors or sources other streams.
func (s *stream) upstreamLinks() (links []*link) {
	for _, c := range s.configs.during(wholeRun) {
		for _, src := range c.Origins() {
			i := slices.IndexFunc(links, func(l *link) bool { return l.ID() == src.ID() })
			if i < 0 {
				links = append(links, &link{source: src, copy: s, minStartSeq: src.StartSeq,
					origins: s.incarnations(s.account, src.Name, wholeRun)})
				continue
			}
			l := links[i]
			l.minStartSeq = min(l.minStartSeq, src.StartSeq)
			l.StartSeq = max(l.StartSeq, src.StartSeq)
			l.StartTime = cmp.Or(l.StartTime, src.StartTime)
		}
	}
	return links
}

// downstreamLinks returns the links through which other streams mirror or source s.
func (s *stream) downstreamLinks() (links []*link) {
	for _, other := range s.streams {
		links = append(links, slices.DeleteFunc(other.upstreamLinks(),
			func(l *link) bool { return !slices.Contains(l.origins, s) })...)
	}
	return links
}

// noteCopyRemovals records the removals that mirroring and sourcing can cause. In an origin, the
// copy's internal consumer acks the messages that it selects. In a copy, a message expires by the
// TTL that it had in the origin.
func (s *stream) noteCopyRemovals() {
	removesOnAck := s.configs.ever(wholeRun, (*streamConfig).RemovesOnAck)
	downstream := s.downstreamLinks()
	expiring := s.mayCopyHeader(headerTTL)
	for _, e := range s.entries {
		selects := func(l *link) bool { _, selected := l.Selects(e.Subject); return selected || e.Subject == "" }
		mayBeAcked := removesOnAck && slices.ContainsFunc(downstream, selects)
		mayExpire := expiring && (e.Get(headerTTL) != "" || !e.headersKnown())
		if mayBeAcked || mayExpire {
			e.noteRemoval(since(e.stored.From), fact{"copying", "copying"})
		}
	}
}

// mayCopyHeader reports whether an origin of s may have had a message with the given TTL or rollup
// header.
func (s *stream) mayCopyHeader(header string) bool {
	return slices.ContainsFunc(s.upstreamLinks(), func(l *link) bool {
		return slices.ContainsFunc(l.origins, func(origin *stream) bool {
			allows := func(c *streamConfig) bool { return c.AllowRollup || c.AllowTTL || c.HasMirrorOrSources() }
			sent := func(c *call) bool { return c.tookEffect != no && c.Wire.Get(header) != "" }
			return origin.configs.ever(wholeRun, allows) &&
				(origin.mayHaveUnpublished() || slices.ContainsFunc(origin.allCalls(), sent))
		})
	})
}

// mayRemoveOldest reports whether max_msgs, max_bytes or max_age may have removed the stream's
// oldest messages.
func (s *stream) mayRemoveOldest() bool {
	return s.configs.ever(wholeRun, func(c *streamConfig) bool { return c.MaxMsgs > 0 || c.MaxBytes > 0 || c.MaxAge > 0 })
}

// mayRemoveInterior reports whether anything other than the retention policy may have removed
// messages from the middle of the stream.
func (s *stream) mayRemoveInterior() bool {
	limitsSubjects := func(c *streamConfig) bool { return c.MaxPerSubject > 0 }
	mayRemove := func(c *call) bool {
		if c.tookEffect == no {
			return false
		}
		return c.api == apiPurge || c.api == apiMsgDelete || c.Wire.Get(headerRollup) != "" || c.Wire.Get(headerTTL) != ""
	}
	return s.mayCopyHeader(headerRollup) || s.mayCopyHeader(headerTTL) ||
		s.configs.ever(wholeRun, limitsSubjects) || slices.ContainsFunc(s.allCalls(), mayRemove)
}

// mayRejectInternal reports whether the stream may reject a message that comes from the server
// itself, such as a sourced message, a scheduled message or a delete marker.
func (s *stream) mayRejectInternal() bool { return s.rejectsWhenFull() || s.rejectsWhenNotFull() }

func (s *stream) rejectsWhenFull() bool {
	return s.configs.ever(wholeRun, func(c *streamConfig) bool {
		return c.DiscardsNew() && (c.MaxMsgs > 0 || c.MaxBytes > 0 || c.NewPerSubject)
	})
}

func (s *stream) rejectsWhenNotFull() bool {
	// Quotas are account or server limits.
	return s.Quotas || s.configs.ever(wholeRun, func(c *streamConfig) bool { return c.MaxMsgSize > 0 || c.Sealed })
}

// maySkipRejected reports whether a copy may continue past a message that it rejected, leaving a
// gap. From 2.15.0 on, being full allows that only for an R1 mirror: a full stream asks its source
// for the message again, and a replicated mirror is never full.
func (s *stream) maySkipRejected() bool {
	singleMirror := s.configs.ever(wholeRun, func(c *streamConfig) bool { return c.Mirror != nil && c.Replicas <= 1 })
	if singleMirror || !s.versionAtLeast("v2.15.0") {
		return s.mayRejectInternal()
	}
	return s.rejectsWhenNotFull()
}

// checkCopies checks the mirror or each source of s.
func (s *stream) checkCopies() {
	for _, l := range s.upstreamLinks() {
		switch {
		case s.configs.ever(wholeRun, func(c *streamConfig) bool { return c.AllowCounter }): // see checkSourcedCounters
		// One of the streams may have been restored, or may have lost its state, so its earlier contents are unknown.
		case s.mayHaveUnknownPast || slices.ContainsFunc(l.origins, func(o *stream) bool { return o.mayHaveUnknownPast }):
			s.report.NotExamined = append(s.report.NotExamined,
				fmt.Sprintf("What %s copied from %s: one of them may have begun again.", s.name, l.Name))
		case s.configs.always(wholeRun, func(c *streamConfig) bool { return c.Mirror != nil }):
			l.checkMirror()
		default:
			l.checkSource()
		}
	}
}

// A position is a sequence in one incarnation of an origin. origin is nil if the position is
// unknown.
type position struct {
	origin *stream
	seq    uint64
}

// traceToOrigin checks the copy's entry e against sequence seq of the origin, and returns that
// position. It returns the zero value if it cannot tell which incarnation of the origin had the
// message.
func (l *link) traceToOrigin(e *entry, seq uint64) position {
	var unseenIn []*stream // the incarnations whose message at seq no client saw
	for _, origin := range l.origins {
		o := origin.entry(seq)
		if o == nil || o.Subject == "" {
			unseenIn = append(unseenIn, origin)
			continue
		}
		payloadsKnown := e.Data != "" && o.Data != "" // a client may have seen only the headers
		if payloadsKnown && o.Data != e.Data {
			continue
		}
		if !payloadsKnown && len(l.origins) > 1 {
			return position{} // any incarnation may match
		}
		l.checkSelected(e, o)
		return position{origin: origin, seq: seq}
	}
	// No known message matches e, which is a violation unless e may be a message that the model does not know.
	l.copy.require(copyDiffers.as("other-message"), len(unseenIn) > 0 || l.ackedByHiddenIncarnation(e, seq),
		evidenceFor(e), "%v has %q as sequence %d of %s, which has another message there.", l.copy, e.Data, seq, l.Name)
	if len(unseenIn) == 1 && len(l.origins) == 1 {
		return position{origin: unseenIn[0], seq: seq}
	}
	return position{}
}

// checkSelected checks that the link's filter and start select the origin's entry o, and that the copy's entry e has
// the subject that the link's transforms give.
func (l *link) checkSelected(e, o *entry) {
	subject, selected := l.Selects(o.Subject)
	streamTransforms := l.copy.configs.ever(wholeRun, func(c *streamConfig) bool { return c.Transform != nil })
	// The start sequence is not checked if the origin has several incarnations. It may lie beyond the end of a new
	// incarnation, and some servers then lower it.
	startAllows := o.seq >= l.minStartSeq || len(l.origins) > 1
	// require reports a violation of the rule if the condition is false.
	l.copy.require(copyDiffers.as("unselected"), selected && startAllows && (subject == e.Subject || streamTransforms),
		evidenceFor(e),
		"%v has sequence %d of %s under %s, against its filter, start or transform.", l.copy, o.seq, l.Name, e.Subject)
}

// ackedByHiddenIncarnation reports whether the origin acked e's payload at seq in an incarnation
// that the model does not know. The model treats overlapping deletions as a single deletion, which
// hides any incarnation between them. ambiguousCalls holds the calls whose incarnation is uncertain.
func (l *link) ackedByHiddenIncarnation(e *entry, seq uint64) bool {
	return slices.ContainsFunc(l.origins, func(origin *stream) bool {
		return slices.ContainsFunc(origin.ambiguousCalls, func(c *call) bool {
			return c.api == apiPublish && c.ack.Seq == seq && c.Wire.Data == e.Data
		})
	})
}

// evidenceFor returns the first operation that observed e, or else its publish.
func evidenceFor(e *entry) []*history.Op {
	if len(e.observations) == 0 {
		return ops(e.publish)
	}
	return []*history.Op{e.observations[0].op}
}

// mustCopy reports whether the copy must have received the origin's entry o, given that the copy had
// moved past o by time t.
func (l *link) mustCopy(origin *stream, o *entry, t int64) bool {
	_, selected := l.Selects(o.Subject)
	if !selected || o.Subject == "" || o.seq < l.StartSeq {
		return false // the filter or the start may exclude it
	}
	if o.stored.To >= origin.auditStart || l.mayDeduplicate(origin, o) {
		return false // it may have come too late, or may count as a duplicate
	}
	stillInOrigin := o.removed.From > t
	return stillInOrigin || l.isOnlyRemover(origin)
}

// mayDeduplicate reports whether the copy may drop o as a duplicate, because its message ID may
// also arrive from another publish or through another link.
func (l *link) mayDeduplicate(origin *stream, o *entry) bool {
	id := o.Get(headerID)
	if id == "" {
		return false
	}
	if o.publish == nil || len(l.copy.upstreamLinks()) > 1 {
		return true
	}
	return slices.ContainsFunc(origin.model.calls, func(c *call) bool {
		return c.Op != o.publish.Op && c.tookEffect != no && c.Wire.Get(headerID) == id
	})
}

// isOnlyRemover reports whether the origin's messages can be removed only by this link's acks. From
// 2.14.0 on, those follow the storing of the message, so a removal from the origin does not justify
// a gap.
func (l *link) isOnlyRemover(origin *stream) bool {
	if !origin.versionAtLeast("v2.14.0") || !origin.configs.always(wholeRun, (*streamConfig).RemovesOnAck) {
		return false
	}
	if origin.mayRemoveOldest() || origin.mayRemoveInterior() {
		return false
	}
	// A request that names a consumer means that the origin may have another consumer, whose acks remove messages
	// too.
	namesConsumer := func(c *call) bool { return c.consumer != "" }
	return len(l.copy.upstreamLinks()) == 1 && !slices.ContainsFunc(origin.allCalls(), namesConsumer)
}

// firstRequired returns the first origin entry strictly between after and before that the copy must
// have received by time t, or nil.
func (l *link) firstRequired(after position, before uint64, t int64) *entry {
	for _, o := range after.origin.entries {
		if after.seq < o.seq && o.seq < before && l.mustCopy(after.origin, o, t) {
			return o
		}
	}
	return nil
}

// startPosition returns the position from which the copy must start, or the zero value if it is
// unknown. It is unknown for an interest origin, which drops the messages that arrive before the
// copy's internal consumer exists.
func (l *link) startPosition() position {
	if len(l.origins) != 1 || l.StartTime != "" ||
		l.origins[0].configs.ever(wholeRun, func(c *streamConfig) bool { return c.Retention == semantics.Interest }) {
		return position{}
	}
	return position{origin: l.origins[0]}
}

// checkMirror checks a mirror's contents, gaps and progress. If the start position is unknown, the
// first entry that can be traced takes its place.
func (l *link) checkMirror() {
	s := l.copy
	from := l.startPosition()
	final := l.copy.stateInAudit() // final.call is nil if the audit did not get the copy's state
	for _, e := range s.entries {
		if e.Subject == "" {
			continue
		}
		traced := l.traceToOrigin(e, e.seq)
		if from.origin == nil && len(l.origins) == 1 {
			from = traced
		}
	}
	if from.origin == nil || final.call == nil {
		return
	}
	l.checkMirrorGaps(from, final)
	l.checkCaughtUp(position{origin: from.origin, seq: max(from.seq, final.Last)}, final)
}

// checkMirrorGaps checks that the mirror has every required message after from, up to the mirror's
// own last sequence.
func (l *link) checkMirrorGaps(from position, final auditState) {
	s := l.copy
	if s.mayRemoveInterior() || s.maySkipRejected() || s.configs.ever(wholeRun, (*streamConfig).RemovesOnAck) {
		return // the mirror may have removed or rejected the message itself
	}
	for _, o := range from.origin.entries {
		if o.seq <= from.seq || o.seq > final.Last {
			continue
		}
		mayBeTrimmed := o.seq <= final.First && s.mayRemoveOldest()
		if mayBeTrimmed || !l.mustCopy(from.origin, o, final.call.answeredAt) {
			continue
		}
		if !s.require(copySkipped.as("of-origin"), final.contains(o.seq), ops(o.publish, final.call),
			"%v skipped sequence %d of its origin. %v had it.", s, o.seq, from.origin) {
			return
		}
	}
}

// checkSource checks the entries that came from one source, in order. An entry that no client
// observed may have come from this source too, so no gap is reported across such an entry.
func (l *link) checkSource() {
	s := l.copy
	final := l.copy.stateInAudit()
	var last position    // the origin position of lastEntry
	var lastEntry *entry // the previous entry from this source
	// lastIsCertain means that no unobserved entry after lastEntry can have come from this source.
	// At first, last is the source's start position. That is used only if the copy still has its first message, because
	// otherwise the server starts a source by time.
	lastIsCertain := final.call != nil && final.First <= 1
	if lastIsCertain {
		last = l.startPosition()
	}
	for _, e := range s.entries {
		if final.call != nil && e.seq > final.Last {
			break
		}
		sourceID, originSeq := parseSourceHeader(e)
		if sourceID != l.ID() {
			// The entry is known not to be from this source only if it names another source, or a client published it.
			lastIsCertain = lastIsCertain && (sourceID != "" || e.publish != nil)
			continue
		}
		traced := l.traceToOrigin(e, originSeq)
		if traced.origin != nil && traced.origin == last.origin && l.remembersCopying(lastEntry, s.storedBy(e)) {
			l.checkSourceStep(last, traced, e, lastIsCertain)
		}
		last = traced
		lastEntry = e
		lastIsCertain = true
	}
	if !lastIsCertain || last.origin == nil || final.call == nil {
		return
	}
	endIsKnown := final.Last == 0 || s.entry(final.Last) != nil
	if l.remembersCopying(lastEntry, final.call.answeredAt) && endIsKnown {
		l.checkCaughtUp(last, final)
	}
}

// parseSourceHeader returns the ID of the source that e came from, and its sequence in the origin. The ID is "" if e
// has no Nats-Stream-Source header.
func parseSourceHeader(e *entry) (sourceID string, originSeq uint64) {
	// The header is "NAME SEQUENCE FILTER DESTINATION", possibly followed by more fields.
	fields := strings.Split(e.Get("Nats-Stream-Source"), " ")
	if len(fields) < 4 {
		return "", 0
	}
	return fields[0] + " " + fields[2] + " " + fields[3], parseUint(fields[1])
}

// storedBy returns a time by which e was stored. The message's timestamp may give a tighter bound
// than the clients' observations do.
func (s *stream) storedBy(e *entry) int64 {
	if e.timestamp == 0 || s.hadWrongClock() {
		return e.stored.To
	}
	// The timestamp is Unix time, while the history's times count from the start of the run.
	return min(e.stored.To, e.timestamp-s.h.Start.UnixNano()+clockSlack)
}

// remembersCopying reports whether the source must still have known, at the given time, that it had
// copied e.
//
// Servers before 2.15.0 recover that position from the messages that the copy still holds, and so
// does a server that has crashed. A source that was removed from the configuration and added again
// may start over.
func (l *link) remembersCopying(e *entry, at int64) bool {
	if e == nil {
		return true
	}
	s := l.copy
	between := span(e.stored.From, at)
	if !l.configuredThroughout(between) {
		return false
	}
	stillHeld := e.removed.From > at
	return stillHeld || s.versionAtLeast("v2.15.0") && !s.mayHaveCrashed(between)
}

// configuredThroughout reports whether the link was certainly in the copy's configuration for the
// whole span.
func (l *link) configuredThroughout(during Span) bool {
	return l.copy.configs.always(during, func(c *streamConfig) bool {
		return slices.ContainsFunc(c.Origins(), func(src source) bool { return src.ID() == l.ID() })
	})
}

// mayHaveCrashed reports whether a node may have stopped during the span without saving its state.
func (m *model) mayHaveCrashed(during Span) bool {
	return semantics.FaultsWith(m.h, losesBuffers).Overlap(during)
}

// checkSourceStep checks that entry e, copied from position traced, follows position last in order and,
// if lastIsCertain, without skipping a required message.
func (l *link) checkSourceStep(last, traced position, e *entry, lastIsCertain bool) {
	s := l.copy
	inOrder := s.require(copyDuplicated, traced.seq > last.seq, evidenceFor(e),
		"%v stored sequence %d of %s at %d, after sequence %d.", s, traced.seq, l.Name, e.seq, last.seq)
	if inOrder && lastIsCertain && !s.maySkipRejected() {
		o := l.firstRequired(last, traced.seq, s.storedBy(e))
		s.require(copySkipped.as("of-source"), o == nil, evidenceFor(e), "%v skipped sequence %d of a source. %v had it.", s,
			cmp.Or(o, e).seq, traced.origin)
	}
}

// checkCaughtUp checks that the origin had no required message after position last when the audit read
// the copy's state.
func (l *link) checkCaughtUp(last position, final auditState) {
	s := l.copy
	now := final.call.window()
	if !l.mustHaveCaughtUp(last.origin, now) {
		return
	}
	o := l.firstRequired(last, forever /* no upper sequence */, now.To)
	s.require(copyStalled, o == nil, ops(final.call),
		"%v had not copied sequence %d of its origin after the faults. %v had it.", s, cmp.Or(o, &entry{}).seq, last.origin)
}

// mustHaveCaughtUp reports whether nothing can have kept the link from copying origin until the span
// now, which is part of the audit.
func (l *link) mustHaveCaughtUp(origin *stream, now Span) bool {
	// The origin's consumer_limits may cap max_ack_pending, and so restrict the copy's internal consumer too.
	limitsAcks := func(c *streamConfig) bool { return strings.Contains(string(c.Fields["consumer_limits"]), "max_ack") }
	return !l.copy.mayRejectInternal() && origin.existedThroughout(span(l.copy.auditStart, now.To)) &&
		l.configuredThroughout(now) && !origin.configs.ever(wholeRun, limitsAcks)
}
