package model

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file handles atomic batches and fast batches (ADR-50).
//
// The response to a single batch message does not say whether that message was stored. For an
// atomic batch, the outcome of the commit is copied to every message. If the commit of three
// messages is acked with sequence 10, they are treated as plain publishes acked with 8, 9 and 10.
// If the commit timed out, observing any one message reveals where the others must be.
//
// A fast batch is not atomic, so its messages stay "maybe stored", and only the final ack is
// checked.
//
// Each publish is a call. Its Outcome says only what the client saw, and tookEffect says whether the message was
// stored: yes, no or maybe (for example after a timeout). If it was stored, that happened within c.applied and
// by effectDeadline, and all nodes knew of it by propagatedBy. An observation is a client's sighting of a message at a
// sequence. The checks report a violation by calling require with a false condition.

var (
	batchPartial = &Rule{"batch-not-atomic",
		"A stream stores all messages of an atomic batch, one behind the other, or none (ADR-50)."}
	batchVoid = &Rule{"batch-not-committed",
		"A stream stores nothing of an atomic batch that has a gap, was refused or was never committed (ADR-50)."}
	batchGap = &Rule{"fast-batch-gap",
		"The final ack of a fast batch that fails at gaps means that its messages are stored in order (ADR-50)."}
)

func batchRules() []*Rule { return []*Rule{batchPartial, batchVoid, batchGap} }

// A batch is the set of messages that a client sent under one batch ID.
type batch struct {
	id     string
	fast   bool
	sent   []*call
	commit *call // the message that ends the batch, or nil

	hasSpecialPublish bool // a message is a counter increment, a schedule or its cancellation
}

// storedOnCommit returns the messages that a commit stores. An "eob" (end of batch) commit message
// is not stored itself.
func (b *batch) storedOnCommit() []*call {
	if b.commit != nil && b.commit.Wire.Get("Nats-Batch-Commit") == "eob" {
		return b.sent[:len(b.sent)-1]
	}
	return b.sent
}

// sentCompletely reports whether the client sent every message of an atomic batch, including the
// commit.
func (b *batch) sentCompletely() bool {
	return b.commit != nil && parseUint(b.commit.Wire.Get("Nats-Batch-Sequence")) == uint64(len(b.sent)) &&
		!slices.ContainsFunc(b.sent, func(c *call) bool { return c.Outcome == history.Failed })
}

// findBatches groups the publishes into batches, and derives each message's outcome from the commit
// of its batch.
func (m *model) findBatches() {
	byID := map[string]*batch{}
	for _, c := range m.calls {
		id := c.Wire.Get("Nats-Batch-Id")
		commits := c.Wire.Get("Nats-Batch-Commit") != ""
		// A fast batch's reply subject ends in ID.FLOW.GAPMODE.SEQUENCE.OPERATION.$FI. Operation 2 is
		// the commit.
		const fastBatchTokens = 6
		tokens := strings.Split(c.Wire.Reply, ".")
		fast := len(tokens) >= fastBatchTokens && tokens[len(tokens)-1] == "$FI"
		if fast {
			id = tokens[len(tokens)-fastBatchTokens]
			commits = tokens[len(tokens)-2] == "2"
		}
		if id == "" {
			continue
		}
		// A client may use an ID again after the batch has ended, for example to retry it.
		if earlier := byID[id]; earlier == nil || earlier.commit != nil && c.Wire.Get("Nats-Batch-Sequence") == "1" {
			byID[id] = &batch{id: id, fast: fast}
			m.batches = append(m.batches, byID[id])
		}
		byID[id].sent = append(byID[id].sent, c)
		byID[id].hasSpecialPublish = byID[id].hasSpecialPublish || c.skipsPublishRules
		if commits {
			byID[id].commit = c
		}
	}
	for _, b := range m.batches {
		if b.fast {
			m.resolveFastBatch(b)
		} else {
			m.resolveAtomicBatch(b)
		}
	}
}

// resolveAtomicBatch gives each message of b the outcome of the commit. If the commit was acked,
// each message also gets its own sequence and becomes a plain publish.
func (m *model) resolveAtomicBatch(b *batch) {
	outcome := call{tookEffect: no, applied: never}
	stored := b.storedOnCommit()
	if b.commit != nil && (b.sentCompletely() || b.commit.tookEffect == yes) {
		outcome = *b.commit
	}
	if outcome.tookEffect == yes {
		ack := outcome.ack
		acksWholeBatch := b.sentCompletely() && ack.Count == uint64(len(stored)) && ack.Seq >= ack.Count
		// If the ack is wrong, report that, and assume nothing about what was stored.
		if !m.requireForStream(ack.Stream, batchVoid.as("count-differs"), acksWholeBatch, ops(b.commit),
			"Stream %s acknowledged %d {message|messages} of the batch %s, of which the client had sent %d.", ack.Stream,
			ack.Count,
			b.id, len(stored)) {
			outcome.tookEffect = maybe
			outcome.applied.To = forever
			outcome.ack = pubAck{}
		}
	}
	for i, c := range b.sent {
		c.skipsPublishRules = true
		c.ack = pubAck{}
		isEndMarker := i == len(stored) // an "eob" commit
		if isEndMarker || outcome.tookEffect == no {
			c.tookEffect = no
			c.applied = never
			continue
		}
		c.tookEffect = outcome.tookEffect
		c.applied = outcome.applied
		c.effectDeadline = outcome.effectDeadline
		c.propagatedBy = outcome.propagatedBy
		c.stream = outcome.stream
		c.answeredAt = outcome.answeredAt
		c.inStablePeriod = outcome.inStablePeriod
		c.errCode = outcome.errCode
		if c.tookEffect == yes {
			c.skipsPublishRules = false
			following := uint64(len(stored) - 1 - i) // the commit's ack has the sequence of the last message
			c.ack = pubAck{Stream: c.stream, Seq: outcome.ack.Seq - following}
		}
	}
}

// resolveFastBatch marks the messages of b as possibly stored. It keeps the final ack only if that
// counts every message, because any other ack may refer to an earlier message.
func (m *model) resolveFastBatch(b *batch) {
	acked := b.commit != nil && b.commit.tookEffect == yes && b.commit.ack.Count == uint64(len(b.sent))
	for _, c := range b.sent {
		c.skipsPublishRules = true
		keepsAck := acked && c == b.commit
		if c.Outcome != history.Failed && !keepsAck {
			c.tookEffect = maybe
			c.applied = since(c.Invoke)
			c.ack = pubAck{}
			c.errCode = 0
			c.stream = ""
			c.effectDeadline = m.propagationDeadline(max(c.Complete, c.Invoke) + semantics.Election)
			c.propagatedBy = c.effectDeadline
		}
		if acked && c != b.commit { // it cannot be stored after the final ack
			c.effectDeadline = b.commit.answeredAt
		}
	}
}

// observeBatches checks that the messages of each atomic batch that clients have observed in the
// stream were committed and are contiguous. It also adds observations for the messages that they
// imply.
func (s *stream) observeBatches() {
	type member struct {
		*batch
		index uint64
	}
	members := map[string]member{} // by payload
	for _, b := range s.batches {
		for i, c := range b.sent {
			if !b.fast && s.configs.ever(wholeRun, func(x *streamConfig) bool { return x.ListensOn(c.Key) }) {
				members[c.Wire.Data] = member{b, uint64(i)}
			}
		}
	}
	firstSeqs := map[*batch]uint64{}
	for _, x := range slices.Clone(s.observations) {
		m, ok := members[x.Data]
		if !ok {
			continue
		}
		if !s.require(batchVoid, m.sent[m.index].tookEffect != no, append(ops(m.sent...), x.op),
			"%v has a message of the batch %s at sequence %d, although that was not committed.", s, m.id, x.seq) {
			continue
		}
		firstSeq, known := firstSeqs[m.batch]
		if !known {
			firstSeq = x.seq - m.index
			firstSeqs[m.batch] = firstSeq
			s.observeWholeBatch(m.batch, firstSeq, x)
		}
		s.require(batchPartial.as("apart"), x.seq == firstSeq+m.index && x.seq > m.index, append(ops(m.commit), x.op),
			"%v has message %d of the batch %s at sequence %d, apart from the others.", s, m.index+1, m.id, x.seq)
	}
}

// observeWholeBatch adds an observation for every message of b, starting at firstSeq: seen is one
// of them, so all must have been stored. An acked batch does not need this, and with a subject
// transform the stored subjects would differ from the published ones.
func (s *stream) observeWholeBatch(b *batch, firstSeq uint64, seen observation) {
	transforms := func(c *streamConfig) bool { return c.Transform != nil }
	acked := b.sent[0].tookEffect == yes
	// firstSeq is 0, or has wrapped around, if the batch cannot fit before the observed sequence.
	// The caller reports that.
	if acked || firstSeq == 0 || firstSeq > seen.seq || s.configs.ever(wholeRun, transforms) {
		return
	}
	for i, c := range b.storedOnCommit() {
		implied := observation{Message: c.Wire.Message, seq: firstSeq + uint64(i), op: seen.op,
			during: span(b.commit.Invoke, s.propagationDeadline(seen.during.To))}
		implied.Subject = c.Key
		s.observe(implied)
	}
}

// checkFastBatches checks that the messages of each acked fast batch are stored in order. It walks
// backward from the acked sequence, and stops at the first entry whose content is unknown.
func (s *stream) checkFastBatches() {
	for _, b := range s.batches {
		acked := b.commit != nil && b.commit.tookEffect == yes
		// A stream with an unknown past, such as a restored one, may have messages that its own calls do not explain.
		if !b.fast || !acked || !slices.Contains(s.calls, b.commit) || s.mayHaveUnknownPast {
			continue
		}
		remaining := b.sent[:len(b.sent)-1]
		for seq := b.commit.ack.Seq - 1; len(remaining) > 0; seq-- {
			e := s.entry(seq)
			next := remaining[len(remaining)-1]
			if e == nil || e.Subject == "" || e.Data == "" {
				break
			}
			if e.Data == next.Wire.Data {
				s.countCheck(batchGap)
				remaining = remaining[:len(remaining)-1]
				continue
			}
			// Another publish may have been stored between two messages of the batch.
			interleaved := e.stored.To >= next.Invoke && !slices.Contains(remaining, e.publish)
			if !s.require(batchGap, interleaved, ops(next, b.commit),
				"%v acknowledged the fast batch %s, and lacks message %d in its place.", s, b.id, len(remaining)) {
				break
			}
		}
	}
}
