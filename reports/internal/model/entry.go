package model

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file builds a stream's entries: one for each sequence, with bounds on when its message was
// stored and when it was removed.
//
// The stored span starts wide, and each piece of evidence narrows it. A message cannot be stored
// before it is sent, it has been stored once it is acked or read, and sequences are assigned in
// order. For example, if sequence 7 was acked at 3s, then sequence 6 was stored by 3s too, even if
// no client ever saw it.
//
// The removed span starts as never. Anything that could remove the message lowers removed.From, and
// anything that must remove it lowers removed.To (see removal.go). Reads are then compared with
// both spans:
//
//	          stored              removed
//	-------[From    To]--------[From    To]-------> time
//	absent    either    present   either    absent
//
// A call is one recorded request or publish, and its effect is yes, no or maybe (for example after a timeout). The type
// stream stands for one incarnation: the lifetime of a stream between deletions or permitted data losses.
//
// Times are nanoseconds, and forever is later than the end of the run.

// maxEntries limits the number of entries of one stream. A sequence further than this from
// first_seq is a violation, unless the stream can skip or generate sequences.
const maxEntries = 1 << 18

// maxGenerated is the number of entries allowed for messages that the server generates itself, in
// addition to those that the length of the history accounts for.
const maxGenerated = 1 << 12

// An entry is what the model knows about one sequence of a stream.
type entry struct {
	history.Message // as stored; Subject is "" if it is unknown

	seq             uint64
	stored, removed Span
	removalCause    fact          // what set removed.To, such as "a purge"
	publish         *call         // nil if the publish is unknown, or the server generated the message
	inheritedFrom   *entry        // the previous incarnation's entry, if it must have survived
	observations    []observation // in order of during.To
	size            amount        // what the message adds to the stream's byte count
	timestamp       int64         // in Unix nanoseconds; 0 if no client saw it

	// lastSeenOnLeader is a time at or after which the leader still had the message, so nothing that
	// finished earlier removed it there.
	lastSeenOnLeader int64
	lastSeenOp       *history.Op // the operation that established lastSeenOnLeader
	// replicaMayLackSince is what removed.From would be without lastSeenOnLeader. It applies to
	// replicas, which may be ahead of the leader.
	replicaMayLackSince int64

	// An eviction is a removal that the storing of a newer message causes, by a limit or a rollup. Sequences order
	// evictions exactly, even when the publishes overlap in time. These two fields therefore split removed.From into
	// evictions and all other removals, for presentOnArrivalOf.
	firstEvictorSeq uint64 // the lowest sequence that may evict the message; math.MaxUint64 if none
	keptUntil       int64  // the earliest time at which anything else may remove it

	expirySpan Span // from when it is due to expire until it can no longer count toward a limit

	// These two fields only add context to the text of a violation.
	evictableSince int64 // when a limit may first have evicted it; 0 if none can have
	limitReached   bool  // that limit was exceeded even without the messages that were due to expire
}

// An observation is a stored message as a client received it: from a get, a consumer or a
// republish.
type observation struct {
	history.Message // Subject is the stored subject; Header may include headers added in transit

	seq        uint64
	op         *history.Op // the operation that received the message
	during     Span        // the responding node had the message at some moment of this span
	timestamp  int64       // in Unix nanoseconds; 0 if the response has none
	upToDate   bool        // the node was not stale, so a removal before during.From is a violation
	noPayload  bool        // the response omits the payload
	noHeaders  bool        // the response omits the headers
	headerSize int         // size of the stored headers in bytes; 0 if unknown
}

// cameFrom reports whether x is the response to a request of the given API, such as apiMsgGet.
func (x observation) cameFrom(api string) bool {
	subject := x.op.Key
	return strings.Contains(subject, api)
}

// observe records an observation. It must be called before [stream.findEntries].
func (s *stream) observe(x observation) { s.observations = append(s.observations, x) }

// entry returns the entry for seq, or nil.
func (s *stream) entry(seq uint64) *entry {
	if found := s.entriesBetween(seq, seq); len(found) > 0 {
		return found[0]
	}
	return nil
}

// entriesBetween returns the entries with sequences from first to last, inclusive.
func (s *stream) entriesBetween(first, last uint64) []*entry {
	if len(s.entries) == 0 {
		return nil
	}
	base := s.entries[0].seq
	first, last = max(first, base), min(last, base+uint64(len(s.entries))-1)
	if first > last {
		return nil
	}
	return s.entries[first-base : last-base+1]
}

// noteRemoval records that cause may remove the message from when.From on, and must have removed it
// by when.To. when.To is forever if the message may stay.
func (e *entry) noteRemoval(when Span, cause fact) {
	e.allowRemoval(when)
	e.requireRemoval(when.To, cause)
}

// allowRemoval records that something may remove the message within window, but not later.
func (e *entry) allowRemoval(window Span) {
	if from, onLeader := e.widenRemoved(window); onLeader {
		e.keptUntil = min(e.keptUntil, from)
	}
}

// allowEviction records that storing evictorSeq may remove the message within window.
func (e *entry) allowEviction(window Span, evictorSeq uint64) {
	if _, onLeader := e.widenRemoved(window); onLeader {
		e.firstEvictorSeq = min(e.firstEvictorSeq, evictorSeq)
	}
}

// widenRemoved lowers the bounds that allowRemoval and allowEviction have in common. It returns the
// time from which the removal may have happened on the leader. onLeader is false if the leader was
// seen with the message after the window, so that only a replica can have removed it.
func (e *entry) widenRemoved(window Span) (from int64, onLeader bool) {
	e.replicaMayLackSince = min(e.replicaMayLackSince, window.From)
	if window.To < e.lastSeenOnLeader {
		return 0, false
	}
	from = max(window.From, e.lastSeenOnLeader)
	e.removed.From = min(e.removed.From, from)
	return from, true
}

// requireRemoval records that the message must have been removed by deadline.
func (e *entry) requireRemoval(deadline int64, cause fact) {
	if deadline < e.removed.To {
		e.removed.To = deadline
		e.removalCause = cause
	}
}

// mustBePresent reports whether the message was certainly in the stream for the whole span.
func (e *entry) mustBePresent(during Span) bool {
	return e.stored.Before(during) && during.Before(e.removed)
}

// mayBePresent reports whether the message can have been in the stream at some moment of the span.
func (e *entry) mayBePresent(during Span) bool {
	return !during.Before(e.stored) && !e.removed.Before(during)
}

// presentOnArrivalOf reports whether e was certainly still in the stream when the later entry next
// arrived.
func (e *entry) presentOnArrivalOf(next *entry) bool {
	return e.keptUntil > next.stored.To && e.firstEvictorSeq >= next.seq
}

// matches reports whether filter certainly matches the entry's subject. An empty filter matches
// everything.
func (e *entry) matches(filter string) bool {
	return filter == "" || filter == ">" || e.Subject != "" && history.Matches(filter, e.Subject)
}

func (e *entry) mayMatch(filter string) bool { return e.Subject == "" || e.matches(filter) }

// wasAcked reports whether the entry's publish is known, and the stream acknowledged it.
func (e *entry) wasAcked() bool { return e.publish != nil && e.publish.tookEffect == yes }

// hasPlainPublish reports whether the entry's publish is known, and is subject to the rules for plain publishes.
func (e *entry) hasPlainPublish() bool { return e.publish != nil && !e.publish.skipsPublishRules }

// headersKnown reports whether the history shows which headers the message has.
func (e *entry) headersKnown() bool {
	return e.publish != nil || e.inheritedFrom != nil ||
		slices.ContainsFunc(e.observations, func(x observation) bool { return !x.noHeaders })
}

// noteSeenOnLeader records that, according to op, the leader had the message at time from or later.
func (e *entry) noteSeenOnLeader(from int64, op *history.Op) {
	if from > e.lastSeenOnLeader {
		e.lastSeenOnLeader = from
		e.lastSeenOp = op
	}
}

// mayHaveUnpublished reports whether the stream may have messages that no client published to this
// incarnation: inherited, mirrored, sourced or scheduled messages, or delete markers.
func (s *stream) mayHaveUnpublished() bool {
	return s.mayHaveUnknownPast || s.configs.ever(wholeRun, func(c *streamConfig) bool {
		return c.HasMirrorOrSources() || c.AllowSchedule || c.MarkerTTL > 0
	})
}

// findEntries creates the entries, and fills in everything that acks and reads reveal about them.
func (s *stream) findEntries() {
	s.makeEntries()
	for _, old := range s.inheritedEntries() {
		if e := s.entry(old.seq); e != nil {
			e.inheritedFrom = old
			e.Message = old.Message
			e.stored = old.stored
		}
	}
	for _, c := range s.calls {
		s.applyAck(c)
	}
	slices.SortStableFunc(s.observations, func(a, b observation) int { return cmp.Compare(a.during.To, b.during.To) })
	for _, x := range s.observations {
		s.applyObservation(x)
	}
	s.matchPublishesByPayload()
	for _, r := range s.reads {
		s.applyRead(r)
	}
	s.orderEntries()
	s.findUnplaced() // the publishes that may have been stored at an unknown sequence
	for _, e := range s.entries {
		e.size = s.sizeOf(e)
		neverSeen := e.Subject == ""
		mayBeFromThePast := s.mayHaveUnknownPast && e.inheritedFrom == nil
		if e.publish == nil && (neverSeen || mayBeFromThePast) {
			// The sequence may be a gap, or its message may have a TTL or a past that the history does
			// not show. Its absence proves nothing.
			e.allowRemoval(wholeRun)
		}
	}
}

// firstSeq returns a lower bound on the stream's first sequence.
func (s *stream) firstSeq() uint64 {
	first := uint64(math.MaxUint64)
	for _, v := range s.configs {
		first = min(first, max(v.value.FirstSeq, 1))
	}
	return first
}

// highestSeq returns the highest sequence that any client saw or that the stream inherited, or 0. It
// reports a sequence that is implausibly high as a violation, and ignores that sequence.
func (s *stream) highestSeq() (last uint64) {
	first := s.firstSeq()
	note := func(seq uint64, op *history.Op) {
		if seq < first || seq == maxSeq { // maxSeq is the end of an unbounded range, not a real sequence
			return
		}
		// A purge up to a sequence can advance the stream's last sequence without storing messages.
		plausible := s.mayHaveUnpublished() || seq < s.maxPurgeSeq()
		// An unconfirmed create request may have set another first_seq. The +1 is for an empty
		// stream, whose last sequence is first_seq-1.
		for _, v := range s.configs {
			plausible = plausible || seq+1-max(v.value.FirstSeq, 1) <= maxEntries
		}
		// require reports a violation of the rule if its condition is false, and returns the condition.
		if s.require(sequenceGap.as("far-ahead"), plausible, []*history.Op{op},
			"%v has sequence %d, far more than was published.", s, seq) {
			last = max(last, seq)
		}
	}
	for _, c := range s.calls {
		note(c.ack.Seq, c.Op)
	}
	for _, x := range s.observations {
		note(x.seq, x.op)
	}
	for _, r := range s.reads {
		note(r.reachedSeq, r.Op)
	}
	for _, e := range s.inheritedEntries() {
		last = max(last, e.seq)
	}
	return last
}

// makeEntries creates an empty entry for each sequence up to the highest.
func (s *stream) makeEntries() {
	first, last := s.firstSeq(), s.highestSeq()
	// A mirror or a purge can jump over billions of sequences, and some rules take quadratic time
	// in the number of entries. So keep only the newest sequences.
	maxCount := uint64(min(maxEntries, maxGenerated+4*len(s.h.Ops)))
	oldestKept := last - min(last, maxCount) // min keeps the unsigned difference from wrapping
	for seq := max(first, oldestKept); seq <= last; seq++ {
		s.entries = append(s.entries, &entry{seq: seq, stored: since(s.alive.From), removed: never, expirySpan: never,
			replicaMayLackSince: forever, keptUntil: forever, firstEvictorSeq: math.MaxUint64})
	}
}

// applyAck links an acknowledged publish to the entry for its sequence.
func (s *stream) applyAck(c *call) {
	if c.api != apiPublish || c.ack.Seq == 0 || c.errCode != 0 {
		return
	}
	s.require(sequenceOrder.as("below-first"), c.ack.Seq >= s.firstSeq(), ops(c),
		"%v acknowledged sequence %d, and its first_seq is %d.", s, c.ack.Seq, s.firstSeq())
	e := s.entry(c.ack.Seq)
	if e == nil {
		return
	}
	e.stored.To = min(e.stored.To, c.answeredAt)
	// An "eob" (end of batch) message commits a batch without being stored itself.
	if c.ack.Duplicate || strings.HasPrefix(c.Wire.Get("Nats-Batch-Commit"), "eob") {
		return // the acked sequence belongs to another message
	}
	if s.require(sequenceReused.as("two-acks"), e.publish == nil && e.inheritedFrom == nil, ops(e.publish, c),
		"%v acknowledged two messages with sequence %d.", s, e.seq) {
		e.publish = c
		e.Message = c.Wire.Message
		e.Subject = s.storedSubject(c)
	}
}

// storedSubject returns the subject under which publish c is stored after the stream's subject
// transform, or "" if that is uncertain.
func (s *stream) storedSubject(c *call) string {
	publishedTo := c.Key
	subject := s.configs.at(c.applied.From).StoredSubject(publishedTo)
	if s.configs.ever(c.window(), func(x *streamConfig) bool { return x.StoredSubject(publishedTo) != subject }) {
		return ""
	}
	return subject
}

// applyObservation checks an observation against what is known about its entry, and then adds the
// observation to the entry.
func (s *stream) applyObservation(x observation) {
	e := s.entry(x.seq)
	if e == nil {
		return
	}
	if x.upToDate {
		e.noteSeenOnLeader(x.during.From, x.op)
	}
	// A replica may be ahead of its leader, and a consumer may read from that replica. So of all
	// the ways to read a client's message, only STREAM.MSG.GET proves that the leader has stored
	// it.
	switch {
	case x.upToDate && (e.publish == nil || x.cameFrom(apiMsgGet)):
		e.stored.To = min(e.stored.To, x.during.To)
	case e.publish == nil: // the node may be stale or ahead, so allow the time until all nodes know what it knew
		e.stored.To = min(e.stored.To, s.propagationDeadline(x.during.To))
	}
	if e.hasPlainPublish() {
		s.compareWithPublish(e, x)
	}
	s.compareWithObservations(e, x)
	e.addObservation(x)
}

// addObservation appends x, and takes from it what is not yet known about the message.
func (e *entry) addObservation(x observation) {
	complete := func(x observation) bool { return !x.noPayload && !x.noHeaders }
	// Take the content from the first complete observation. Until then, a partial one serves if the publish is
	// unknown.
	if !slices.ContainsFunc(e.observations, complete) && (complete(x) || e.publish == nil) {
		e.Message = x.Message
	}
	e.Subject = cmp.Or(e.Subject, x.Subject)
	e.timestamp = cmp.Or(e.timestamp, x.timestamp)
	e.observations = append(e.observations, x)
}

// applyRead narrows the entries' times using the highest sequence that a read reached and, for a stream info, the
// sequences that it shows to be present. A read is a get or a stream info. It is upToDate if it came from the leader
// while no other node can have acted as one.
func (s *stream) applyRead(r *read) {
	if e := s.entry(r.reachedSeq); e != nil && r.upToDate {
		e.stored.To = min(e.stored.To, r.answeredAt)
	} else if e != nil {
		e.stored.To = min(e.stored.To, s.propagationDeadline(r.during.To))
	}
	if r.state == nil || !r.upToDate {
		return
	}
	// The next sequence did not exist yet when the info was requested.
	if e := s.entry(r.state.Last + 1); e != nil && e.publish == nil {
		e.stored.From = max(e.stored.From, min(r.applied.From, e.stored.To))
	}
	for _, e := range s.entriesBetween(r.state.First, r.state.Last) {
		if r.state.showsPresent(e.seq) {
			e.noteSeenOnLeader(r.applied.From, r.Op)
		}
	}
}

// orderEntries narrows the stored spans using the fact that a stream assigns sequences in order:
// lower bounds propagate forward, and upper bounds backward. It also checks that order.
func (s *stream) orderEntries() {
	var latest *entry // among the entries so far, the one whose publish was sent last
	for i, e := range s.entries {
		if e.publish != nil && (latest == nil || e.publish.Invoke > latest.publish.Invoke) {
			latest = e
			e.stored.From = max(e.stored.From, e.publish.Invoke)
		}
		if latest != nil {
			inOrder := s.require(sequenceOrder.as("overtaken"), latest.publish.Invoke <= e.stored.To,
				ops(latest.publish, e.publish),
				"%v gave sequence %d to a message that was sent after it had stored sequence %d.", s, latest.seq, e.seq)
			if !inOrder {
				latest = nil // do not report the same publish again for the following entries
			}
		}
		if i > 0 {
			e.stored.From = max(e.stored.From, s.entries[i-1].stored.From)
		}
	}
	for i := len(s.entries) - 2; i >= 0; i-- {
		s.entries[i].stored.To = min(s.entries[i].stored.To, s.entries[i+1].stored.To)
	}
}
