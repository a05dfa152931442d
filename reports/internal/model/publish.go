package model

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks a stream's responses to publishes. A stored message must be allowed by the
// configuration and by its Nats-Expected-* headers. A duplicate ack needs an earlier message with
// the same ID. An error needs a cause that may have been true.
//
// The model sees only what clients recorded, so it knows when a call took effect, or a message was stored or removed,
// only as a span of time. Several configurations may be possible within a span. To avoid false positives, a response
// is a violation only if no possible configuration and order of events explains it. Each s.require call states one
// rule, and reports a violation if its condition is false.
//
// An entry is the message at one sequence of the stream. A call is a client's request or publish, and its window()
// lasts from its invocation until effectDeadline, after which it cannot take effect. An unstable period is the time
// around a fault or an election, in which a deposed leader may respond.

// Publish headers.
const (
	headerID                 = "Nats-Msg-Id"
	headerRollup             = "Nats-Rollup"
	headerTTL                = "Nats-TTL"
	headerExpectedStream     = "Nats-Expected-Stream"
	headerExpectedID         = "Nats-Expected-Last-Msg-Id"
	headerExpectedSeq        = "Nats-Expected-Last-Sequence"
	headerExpectedSubjectSeq = "Nats-Expected-Last-Subject-Sequence"
	headerExpectedSubject    = "Nats-Expected-Last-Subject-Sequence-Subject"
)

// checkPublishes checks every stored message, duplicate ack and rejected publish.
func (s *stream) checkPublishes() {
	for _, e := range s.entries {
		if !e.hasPlainPublish() {
			continue // counter increments, schedules and unfinished batches have their own rules
		}
		// If an unconfirmed publish was retried with the same payload, another attempt may have stored the message.
		if c := e.publish; c.tookEffect == yes || len(s.publishesByPayload[c.Wire.Data]) == 1 {
			s.checkAdmission(c)
			s.checkExpectations(e, c)
		}
	}
	s.checkDeduplication()
	for _, c := range s.calls {
		switch {
		case c.api != apiPublish || c.skipsPublishRules:
		case c.ack.Duplicate:
			s.checkDuplicateAck(c)
		// A rejection cannot be checked if a deposed leader may have sent it, or if the stream may hold unknown
		// messages.
		case c.errCode != 0 && c.inStablePeriod && !s.mayHaveUnknownPast:
			s.require(wrongRefusal.as("publish"), s.mayReject(c), ops(c),
				"%v refused a publish without a cause: %s (%d).", s, quote(c.errText), c.errCode)
		}
	}
}

// rejectionCodes returns the error codes with which config rejects publish c, regardless of the
// stream's contents.
func rejectionCodes(config *streamConfig, c *call) (codes []int) {
	m := c.Wire.Message
	ttl, validTTL := semantics.ParseTTL(m.Get(headerTTL))
	_, validRollup := semantics.RollUpFilter(m.Get(headerRollup), "")
	for code, refuses := range map[int]bool{
		errSealed:      config.Sealed,
		errTooLarge:    config.MaxMsgSize > 0 && c.sentBytes() > config.MaxMsgSize,
		errWrongStream: cmp.Or(m.Get(headerExpectedStream), config.Name) != config.Name,
		errTTLDisabled: (ttl != 0 || !validTTL) && !config.AllowTTL,
		errInvalidTTL:  !validTTL,
		errRollup:      m.Get(headerRollup) != "" && (!validRollup || !config.AllowRollup || config.DenyPurge),
	} {
		if refuses {
			codes = append(codes, code)
		}
	}
	slices.Sort(codes)
	return codes
}

// checkAdmission checks that some possible configuration allows the stored publish c.
func (s *stream) checkAdmission(c *call) {
	subject := c.Key
	var codes []int
	admits := s.configs.ever(c.window(), func(config *streamConfig) bool {
		codes = rejectionCodes(config, c)
		// A message without interest is acked and dropped before its TTL is checked.
		if config.Retention == semantics.Interest {
			codes = slices.DeleteFunc(codes, func(code int) bool { return code == errInvalidTTL || code == errTTLDisabled })
		}
		// A server may either reject a TTL that overflows 32 bits, or accept it.
		if ttlOverflows(c.Wire.Get(headerTTL)) {
			codes = slices.DeleteFunc(codes, func(code int) bool { return code == errInvalidTTL })
		}
		return len(codes) == 0 && config.ListensOn(subject)
	})
	s.require(wronglyAccepted.as("forbidden-publish"), admits, ops(c),
		"%v stored a message that its configuration forbids (codes %v).", s, codes)
}

// expectedSubject returns the filter to which the publish's Nats-Expected-Last-Subject-Sequence
// header applies, or "" if that is uncertain.
func (s *stream) expectedSubject(c *call) string {
	return cmp.Or(c.Wire.Get(headerExpectedSubject), s.storedSubject(c))
}

// expectedSeq parses a header of the publish as a sequence. It returns false if the header is
// missing or invalid.
func (c *call) expectedSeq(header string) (uint64, bool) {
	const bits = 63 // the value must fit in an int64
	seq, err := strconv.ParseUint(c.Wire.Get(header), 10, bits)
	return seq, err == nil
}

// checkExpectations checks that the Nats-Expected-Last-* headers of publish c were true when it was
// stored as e.
func (s *stream) checkExpectations(e *entry, c *call) {
	if last, ok := c.expectedSeq(headerExpectedSeq); ok {
		s.require(conditionIgnored.as("last-sequence"), last == e.seq-1, ops(c),
			"%v stored a message at sequence %d that expected the last sequence %d.", s, e.seq, last)
	}
	if id, prev := c.Wire.Get(headerExpectedID), s.entry(e.seq-1); id != "" && prev != nil && prev.publish != nil {
		s.require(conditionIgnored.as("last-id"), prev.publish.Wire.Get(headerID) == id, ops(prev.publish, c),
			"%v stored a message at sequence %d that expected another last message id.", s, e.seq)
	}
	s.checkExpectedSubjectSeq(e, c)
}

// checkExpectedSubjectSeq checks that the Nats-Expected-Last-Subject-Sequence of publish c was the subject's last
// sequence when c was stored as e.
func (s *stream) checkExpectedSubjectSeq(e *entry, c *call) {
	last, ok := c.expectedSeq(headerExpectedSubjectSeq)
	filter := s.expectedSubject(c)
	if !ok || filter == "" {
		return
	}
	expected := s.entry(last)
	mayHaveHad := expected != nil && last < e.seq && expected.mayMatch(filter) && expected.mayBePresent(c.window())
	s.require(conditionIgnored.as("absent-sequence"), last == 0 || mayHaveHad, ops(c),
		"%v stored a message at sequence %d that expected sequence %d, which its subject did not have.", s, e.seq, last)
	// The expected message must also have been the newest that matches the filter.
	for _, newer := range slices.Backward(s.entriesBetween(last+1, e.seq-1)) {
		if newer.presentOnArrivalOf(e) && newer.matches(filter) {
			what := fact{"newer-on-subject", "subject"}
			if inFlight := newer.stored.To >= c.Invoke; inFlight && filter != newer.Subject {
				what = fact{"newer-on-wildcard", "wildcard filter"}
			}
			s.require(conditionIgnored, false, ops(newer.publish, c),
				"%v stored a message at sequence %d that expected sequence %d, and its %s was at %d.%s", s, e.seq,
				last, what, newer.seq, s.reappearanceHint(newer, newer.lastSeenOnLeader))
			return
		}
	}
}

// checkDeduplication checks that no message ID is stored twice within the duplicate window.
func (s *stream) checkDeduplication() {
	last := map[string]*entry{}
	for _, e := range s.entries {
		if e.publish == nil || e.publish.Wire.Get(headerID) == "" {
			continue
		}
		id := e.publish.Wire.Get(headerID)
		earlier := last[id]
		last[id] = e
		if earlier == nil {
			continue
		}
		both := span(earlier.stored.From, e.stored.To)
		// A node that restarts or catches up rebuilds its message IDs from the messages that are
		// still stored, so it may not know the ID of a removed message.
		mayHaveForgotten := s.unstable(both) && earlier.replicaMayLackSince <= both.To
		// s.clockFaultSpan starts at the first clock fault. From then on, a node's measure of the window is unknown.
		windowMayHavePassed := !both.Before(s.clockFaultSpan) || s.configs.ever(both, func(c *streamConfig) bool {
			return both.To-both.From+clockSlack >= c.DuplicateWindow
		})
		s.require(storedTwice.as("one-id"), mayHaveForgotten || windowMayHavePassed, ops(earlier.publish, e.publish),
			"%v stored one message id at sequences %d and %d, within its duplicate window.", s, earlier.seq, e.seq)
	}
}

// checkDuplicateAck checks that a duplicate ack refers to a message with the same ID, and that this
// message was still within the duplicate window.
func (s *stream) checkDuplicateAck(c *call) {
	e := s.entry(c.ack.Seq)
	id := c.Wire.Get(headerID)
	if e == nil || e.publish == nil {
		return
	}
	if !s.require(wrongDuplicate.as("other-id"), id != "" && e.publish.Wire.Get(headerID) == id, ops(e.publish, c),
		"%v dropped a message as a duplicate of sequence %d, which has another id.", s, e.seq) {
		return
	}
	age := span(e.stored.To, c.Invoke)
	uncertain := s.unstable(age) || !age.Before(s.clockFaultSpan) || len(s.configs) > 1
	creation := s.configs[0] // the only configuration, unless uncertain is set
	mayBeInWindow := uncertain || age.To-age.From <= creation.value.DuplicateWindow+semantics.ExpiryGrace
	// If the stream's creation is unconfirmed, its real duplicate window is unknown.
	s.require(wrongDuplicate.as("after-window"), mayBeInWindow || creation.setBy.tookEffect != yes, ops(e.publish, c),
		"%v dropped a message as a duplicate of sequence %d, long after its duplicate window.", s, e.seq)
}

// noConcurrentPublish reports whether no other message can have been on its way into the stream
// during call c.
func (s *stream) noConcurrentPublish(c *call) bool {
	overlaps := func(o *call) bool {
		during := o.window()
		if o.skipsPublishRules && o.tookEffect != no { // a batch may be stored after its responses
			during.To = o.propagatedBy
		}
		return o.ID != c.ID && o.api == apiPublish && during.Overlaps(c.window())
	}
	// Besides publishes, the server itself may store messages: mirrored, sourced or scheduled ones, or delete markers.
	return !s.mayHaveUnpublished() && !slices.ContainsFunc(s.calls, overlaps) &&
		!slices.ContainsFunc(s.ambiguousCalls, overlaps)
}

// mayReject reports whether the stream's state may justify the error returned for publish c. Error
// codes that the model does not know count as justified.
func (s *stream) mayReject(c *call) bool {
	switch c.errCode {
	case errSealed, errTooLarge, errWrongStream, errTTLDisabled, errInvalidTTL, errRollup:
		return s.configs.ever(c.window(), func(config *streamConfig) bool {
			mayBeTooLarge := config.MaxMsgSize > 0 && c.sentBytes()+c.maxBytesAddedInTransit() > config.MaxMsgSize
			return slices.Contains(rejectionCodes(config, c), c.errCode) || c.errCode == errTooLarge && mayBeTooLarge
		})
	case errWrongLastSeq:
		// membershipd converts an expected message ID into an expected sequence.
		return !s.noConcurrentPublish(c) || s.expectedSeqMayDiffer(c) ||
			c.Wire.Get(headerExpectedID) != "" && s.expectedIDMayDiffer(c)
	case errWrongLastUnknown, errDuplicateInProcess: // another publish is not yet committed
		return !s.noConcurrentPublish(c)
	case errWrongLastID:
		return !s.noConcurrentPublish(c) || s.expectedIDMayDiffer(c)
	case errStore: // the code covers all store errors; only "maximum ... exceeded" can be checked
		return !strings.HasPrefix(c.errText, "maximum") || s.mayBeFull(c)
	}
	return true
}

// lastPossibleEntry returns the last entry that may have been stored by the end of c's window, or
// nil.
func (s *stream) lastPossibleEntry(c *call) *entry {
	for _, e := range slices.Backward(s.entries) {
		if e.stored.From <= c.effectDeadline {
			return e
		}
	}
	return nil
}

// expectedIDMayDiffer reports whether the stream's last message ID may have differed from the ID
// that publish c expected.
func (s *stream) expectedIDMayDiffer(c *call) bool {
	last := s.lastPossibleEntry(c)
	if last == nil || last.publish == nil {
		return true
	}
	differs := last.publish.Wire.Get(headerID) != c.Wire.Get(headerExpectedID)
	return differs || !last.mustBePresent(c.window()) || s.unstable(span(last.stored.From, c.Invoke))
}

// expectedSeqMayDiffer reports whether the last sequence of the stream or of the subject may have
// differed from the sequence that publish c expected.
func (s *stream) expectedSeqMayDiffer(c *call) bool {
	last := s.lastPossibleEntry(c)
	lastSeq := s.firstSeq() - 1
	if last != nil {
		lastSeq = last.seq
	}
	mayHaveUnseenMessages := s.unknownTailSince <= c.effectDeadline
	lastMayBeInFlight := last != nil && !last.stored.Before(c.window())
	if mayHaveUnseenMessages || lastMayBeInFlight {
		return true
	}
	if want, ok := c.expectedSeq(headerExpectedSeq); c.Wire.Get(headerExpectedSeq) != "" && (!ok || want != lastSeq) {
		return true
	}
	return c.Wire.Get(headerExpectedSubjectSeq) != "" && s.expectedSubjectSeqMayDiffer(c, lastSeq)
}

// expectedSubjectSeqMayDiffer reports whether the subject's last sequence may have differed from the sequence that
// publish c expected, given the stream's last sequence.
func (s *stream) expectedSubjectSeqMayDiffer(c *call, lastSeq uint64) bool {
	want, ok := c.expectedSeq(headerExpectedSubjectSeq)
	filter := s.expectedSubject(c)
	expected := s.entry(want)
	if !ok || filter == "" {
		return true
	}
	if want > 0 && (expected == nil || !expected.matches(filter) || !expected.mustBePresent(c.window())) {
		return true // the subject may lack the expected message
	}
	mayBeInSubject := func(e *entry) bool { return e.mayBePresent(c.window()) && e.mayMatch(filter) }
	return slices.ContainsFunc(s.entriesBetween(want+1, lastSeq), mayBeInSubject)
}

// mayBeFull reports whether a stream with the discard policy "new" may have had no room for publish c, which must fit
// together with the messages that precede it in its atomic batch.
func (s *stream) mayBeFull(c *call, preceding ...*call) bool {
	const maxOverhead = 128 // upper bound on the bytes that a store adds to a message
	subject := c.Key
	contents := s.tally(c.window())
	countsUncertain := !s.noConcurrentPublish(c) || s.unknownTailSince <= c.effectDeadline
	size := int64(len(subject)+maxOverhead) + c.sentBytes()
	for _, o := range preceding {
		size += int64(len(o.Key)+maxOverhead) + o.sentBytes()
	}
	return s.configs.ever(c.window(), func(config *streamConfig) bool {
		// Most is an upper bound. Messages whose subject is unknown ("") may have this subject too.
		subjectMsgs := contents.subjects[config.StoredSubject(subject)].Most + contents.subjects[""].Most
		for _, o := range preceding {
			if config.StoredSubject(o.Key) == config.StoredSubject(subject) {
				subjectMsgs++
			}
		}
		atMaxMsgs := config.MaxMsgs > 0 && contents.msgs.Most+int64(len(preceding)) >= config.MaxMsgs
		atMaxBytes := config.MaxBytes > 0 && contents.bytes.Most+size > config.MaxBytes
		atMaxPerSubject := config.NewPerSubject && subjectMsgs >= config.MaxPerSubject
		atLimit := atMaxMsgs || atMaxBytes || atMaxPerSubject
		return config.DiscardsNew() && (countsUncertain || atLimit)
	})
}
