package model

import (
	"cmp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file checks that stored messages are the messages that clients published. It relies on
// payloads being unique within a run, apart from retries, so that a payload identifies its publish
// even if the ack was lost.
//
// The model has an entry for each stream sequence. Acks link most entries to their publishes, and the payloads that
// clients read back (observations) link the rest. A publish is placed once it is linked to an entry. The checks report
// a violation by calling require with a false condition.
//
// A stream value stands for one incarnation, from a creation of the stream to its deletion. It has mayHaveUnknownPast
// set if it may continue an earlier incarnation, as after a restore. Counter increments, schedules and unconfirmed
// batch messages have skipsPublishRules set, and are not compared with the stored message.

// serverMayRewrite reports whether the server may change or drop the header before it stores a
// message.
func serverMayRewrite(header string) bool {
	return strings.HasPrefix(header, "Nats-") && header != headerID && header != headerRollup
}

func hasRewritableHeader(m history.Message) bool {
	for name := range m.Header {
		if serverMayRewrite(name) {
			return true
		}
	}
	return false
}

// compareWithPublish checks that observation x matches what was published as entry e. A payload
// from another publish means that the sequence was reused; any other difference means that the
// content changed.
func (s *stream) compareWithPublish(e *entry, x observation) {
	sent := e.publish.Wire.Message
	evidence := []*history.Op{e.publish.Op, x.op}
	if !x.noPayload && x.Data != sent.Data && len(s.publishesByPayload[x.Data]) > 0 {
		s.require(sequenceReused.as("not-the-acked"), false, evidence,
			"%v has another message at sequence %d than the one that it acknowledged.", s, e.seq)
		return
	}
	same := x.noPayload || x.Data == sent.Data && x.Padding == sent.Padding
	for name, values := range sent.Header {
		same = same && (x.noHeaders || serverMayRewrite(name) || slices.Equal(values, x.Header[name]))
	}
	s.require(contentChanged.as("payload"), same, evidence,
		"%v changed the payload or the headers of sequence %d.", s, e.seq)
	publishedSubject := e.publish.Key
	// StoredSubject applies the subject transform. It returns "" if the result is unknown, which is then accepted.
	s.require(contentChanged.as("subject"),
		x.Subject == "" || s.configs.ever(e.publish.window(), func(c *streamConfig) bool {
			return c.StoredSubject(publishedSubject) == x.Subject || c.StoredSubject(publishedSubject) == ""
		}), evidence, "%v has sequence %d under the subject %s. Its configuration gives a publish to %s another one.", s,
		e.seq, x.Subject, publishedSubject)
}

// compareWithObservations checks that x agrees with the previous observation of the same entry.
func (s *stream) compareWithObservations(e *entry, x observation) {
	if len(e.observations) == 0 {
		return
	}
	prev := e.observations[len(e.observations)-1]
	evidence := []*history.Op{prev.op, x.op}
	sameSubject := x.Subject == prev.Subject || x.Subject == "" || prev.Subject == ""
	samePayload := x.noPayload || prev.noPayload || x.Data == prev.Data && x.Padding == prev.Padding
	same := sameSubject && samePayload
	// compareWithPublish has already reported any difference, unless the publish is unknown or skips its rules.
	comparedWithPublish := e.hasPlainPublish()
	if s.require(sequenceReused.as("two-reads"), same || comparedWithPublish, evidence,
		"%v gave two different messages for sequence %d.", s, e.seq) {
		sameTimestamp := x.timestamp == 0 || e.timestamp == 0 || x.timestamp == e.timestamp
		s.require(contentChanged.as("timestamp"), sameTimestamp || s.mayHaveUnknownPast, evidence,
			"%v gave two different timestamps for sequence %d.", s, e.seq)
	}
}

// matchPublishesByPayload finds the publish of each observed entry that no ack explains.
func (s *stream) matchPublishesByPayload() {
	placed := map[*history.Op]*entry{}
	streamCalls := map[*history.Op]*call{}
	for _, c := range s.allCalls() {
		streamCalls[c.Op] = c
	}
	for _, e := range s.entries {
		if e.publish != nil {
			placed[e.publish.Op] = e
		}
	}
	for _, e := range s.entries {
		i := slices.IndexFunc(e.observations, func(x observation) bool { return !x.noPayload && x.Data != "" })
		// The report says how often each rule was checked. Every observed payload is a check of these three rules, which
		// checkUnexplainedMessage reports if the message has no publish.
		if i >= 0 {
			s.countCheck(neverSent)
			s.countCheck(refusedStored)
			s.countCheck(notRemoved)
		}
		if e.publish != nil || i < 0 {
			continue
		}
		sent := s.publishesByPayload[e.observations[i].Data]
		// Look for a publish of this payload that has an unknown outcome, is not placed yet, and was sent in time.
		k := slices.IndexFunc(sent, func(c *call) bool {
			undecided := streamCalls[c.Op] != nil && streamCalls[c.Op].tookEffect == maybe && placed[c.Op] == nil
			sentAt, storedBy := c.Invoke, e.stored.To
			if !undecided || sentAt > storedBy {
				return false
			}
			// A server-generated message may have the same payload under another subject.
			return !s.mayHaveUnpublished() || cmp.Or(s.storedSubject(c), e.Subject) == e.Subject
		})
		if k < 0 {
			s.checkUnexplainedMessage(e, e.observations[i], placed)
			continue
		}
		e.publish = streamCalls[sent[k].Op]
		placed[sent[k].Op] = e
		if !e.publish.skipsPublishRules && len(sent) == 1 {
			s.compareWithPublish(e, e.observations[i])
		}
	}
}

// mayBeGenerated reports whether the observed message may have been inherited from an earlier
// incarnation, or generated or rewritten by the server.
func (s *stream) mayBeGenerated(x observation) bool {
	republished := x.Get("Nats-Stream") != "" && x.Get("Nats-Stream") != s.name
	mayBeSourced := x.noHeaders || x.Get("Nats-Stream-Source") != ""
	skipsRules := func(c *call) bool { return c.skipsPublishRules }
	generates := func(c *streamConfig) bool {
		return c.Mirror != nil || c.AllowCounter || len(c.Sources) > 0 && mayBeSourced
	}
	scheduled := x.Get(schedulerHeader) != ""
	return s.mayHaveUnknownPast || republished || scheduled ||
		slices.ContainsFunc(s.publishesByPayload[x.Data], skipsRules) || s.configs.ever(wholeRun, generates)
}

// checkUnexplainedMessage reports the violation for a stored message that matches no ack and no
// publish with an unknown outcome, unless the server may have generated the message.
func (s *stream) checkUnexplainedMessage(e *entry, x observation, placed map[*history.Op]*entry) {
	sent := s.publishesByPayload[x.Data]
	if s.mayBeGenerated(x) {
		return
	}
	if len(sent) == 0 {
		s.require(neverSent.as("unsent"), false, []*history.Op{x.op},
			"%v has a message at sequence %d that no client sent.", s, e.seq)
		return
	}
	for _, c := range sent {
		if other := placed[c.Op]; other != nil {
			s.require(storedTwice.as("one-publish"), false, []*history.Op{c.Op, x.op},
				"%v stored one publish twice, at sequences %d and %d.", s, other.seq, e.seq)
			return
		}
	}
	c := sent[len(sent)-1]
	switch evidence := []*history.Op{c.Op, x.op}; {
	case c.tookEffect == no: // the publish is known to have failed
		s.require(refusedStored, false, evidence, "%v has a message at sequence %d that it had refused.", s, e.seq)
	case c.effectDeadline < s.alive.From: // the publish was over before this incarnation of the stream began
		s.require(notRemoved.as("before-creation"), false, evidence,
			"%v has a message at sequence %d from before its creation.", s, e.seq)
	default:
		s.require(neverSent.as("sent-elsewhere"), false, evidence,
			"%v has a message at sequence %d that no client sent to it.", s, e.seq)
	}
}

// maxPurgeSeq returns the highest sequence in any purge request. Such a purge may advance the
// stream's last sequence without storing messages.
func (s *stream) maxPurgeSeq() (seq uint64) {
	for _, c := range slices.Concat(s.calls, s.ambiguousCalls) {
		if c.api == apiPurge {
			r, _ := decodeRequest[purgeRequest](c)
			seq = max(seq, r.Seq)
		}
	}
	return seq
}

// checkSequenceGaps checks that there are enough unplaced publishes to account for the entries that
// no client acked or observed.
func (s *stream) checkSequenceGaps(unexplained []*entry) {
	if s.mayHaveUnpublished() {
		return
	}
	available := len(s.unplacedPublishes)
	skipped := s.maxPurgeSeq()    // a purge or first_seq may have skipped the sequences below this
	for _, v := range s.configs { // any of the create requests may have taken effect
		skipped = max(skipped, v.value.FirstSeq)
	}
	for _, e := range unexplained {
		if e.seq < skipped || len(e.observations) > 0 {
			continue
		}
		available--
		sentInTime := func(c *call) bool { return c.Invoke <= e.stored.To }
		explained := available >= 0 && slices.ContainsFunc(s.unplacedPublishes, sentInTime)
		if !s.require(sequenceGap.as("used-up"), explained, nil,
			"%v used up sequence %d, and no publish can have got it.", s, e.seq) {
			return
		}
	}
}
