package model

import (
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks that a stream refuses an atomic batch (ADR-50) only for a true reason.
//
// The server stages the messages of a batch, and checks their headers when the commit arrives. It reports the first
// problem in its response to the commit, without saying which message has it. So the refusal is justified if it would
// have been justified for any one message as a plain publish at the time of the commit, or if the messages conflict
// with each other. For example, the third message may not expect a sequence for the subject of the first.
//
// The reasons are those of nats-server's processJetStreamAtomicBatchMsg and checkMsgHeadersPreClusteredProposal.

// checkBatchRefusals checks each error that the stream returned for a message of an atomic batch.
func (s *stream) checkBatchRefusals() {
	for _, b := range s.batches {
		// The server rewrites counter increments and schedules, and has further reasons to refuse them.
		if b.fast || b.hasSpecialPublish || s.mayHaveUnknownPast {
			continue
		}
		for i, c := range b.sent {
			if parseUint(c.Wire.Get("Nats-Batch-Sequence")) != uint64(i+1) {
				break // the batch has a gap, or its messages may have arrived in another order
			}
			if c.errCode == 0 || c.tookEffect != no || !c.inStablePeriod || !slices.Contains(s.calls, c) {
				continue
			}
			s.require(wrongRefusal.as("batch"), s.mayRejectBatch(b.sent[:i+1]), ops(c),
				"%v refused the batch %s without a cause: %s (%d).", s, b.id, quote(c.errText), c.errCode)
		}
	}
}

// mayRejectBatch reports whether the error that the last of the sent messages got may be justified. Error codes that
// the model does not know count as justified.
func (s *stream) mayRejectBatch(sent []*call) bool {
	const maxIDLength = 64
	refused := sent[len(sent)-1]
	switch refused.errCode {
	case errBatchDisabled:
		return s.configs.ever(refused.window(), func(x *streamConfig) bool { return !x.AllowAtomic })
	case errBatchNoSequence:
		return false // the caller has checked the sequences
	case errBatchInvalidID:
		return len(refused.Wire.Get("Nats-Batch-Id")) > maxIDLength
	case errBatchIncomplete:
		return s.mayHaveAbandoned(sent)
	case errBatchDuplicate:
		return slices.ContainsFunc(sent, s.sharesMessageID)
	}
	for i, c := range sent {
		alone := refused.withMessageOf(c)
		isStoreError := refused.errCode == errStore
		if s.mayReject(alone) || isStoreError && s.mayBeFull(alone, sent[:i]...) || s.mayConflict(alone, sent[:i]) {
			return true
		}
	}
	return false
}

// withMessageOf returns a copy of c that has the subject, the headers and the payload of other.
func (c *call) withMessageOf(other *call) *call {
	changed := *c
	changed.Op = new(*c.Op)
	changed.Key = other.Key
	changed.Wire = other.Wire
	return &changed
}

// mayConflict reports whether the error of c may be due to the messages that precede c in its batch. A header that
// refers to the stream's last message, or to a subject's, is not allowed once the batch has written to either.
func (s *stream) mayConflict(c *call, preceding []*call) bool {
	written := func(filter string) bool {
		return slices.ContainsFunc(preceding, func(o *call) bool {
			subject := s.storedSubject(c.withMessageOf(o))
			return filter == "" || subject == "" || semantics.FiltersCollide(filter, subject)
		})
	}
	switch c.errCode {
	case errWrongLastSeq, errWrongLastUnknown:
		// A batch does not support an expected message ID, but membershipd converts it to a sequence.
		expectsID := c.Wire.Get(headerExpectedID) != ""
		streamChanged := c.Wire.Get(headerExpectedSeq) != "" && len(preceding) > 0
		subjectChanged := c.Wire.Get(headerExpectedSubjectSeq) != "" && written(s.expectedSubject(c))
		return expectsID || streamChanged || subjectChanged
	case errRollup:
		rollup := c.Wire.Get(headerRollup)
		return rollup == "all" && len(preceding) > 0 || rollup == "sub" && written(s.storedSubject(c))
	}
	return false
}

// sharesMessageID reports whether c has a message ID that another publish has too.
func (s *stream) sharesMessageID(c *call) bool {
	id := c.Wire.Get(headerID)
	hasID := func(o *call) bool { return o != c && o.Wire.Get(headerID) == id }
	return id != "" && (s.mayHaveUnpublished() || slices.ContainsFunc(s.model.calls, hasID))
}

// mayHaveAbandoned reports whether the stream may have lacked a message of the batch when the last of the sent messages
// arrived.
func (s *stream) mayHaveAbandoned(sent []*call) bool {
	last := sent[len(sent)-1]
	during := span(sent[0].Invoke, last.answeredAt)
	isEmpty := len(sent) == 1 && last.Wire.Get("Nats-Batch-Commit") == "eob"
	// A new leader has no staged messages, and an update that disables batches drops them.
	if isEmpty || s.Quotas || s.unstable(during) || !s.existedThroughout(during) || len(s.configs.during(during)) != 1 {
		return true
	}
	for i, c := range sent[:len(sent)-1] {
		// The server confirms a staged message with an empty response.
		staged := c.answeredAt != forever && c.errCode == 0 && c.Wire.Answers[0].Data == "" &&
			c.account == s.account && s.configs.at(c.Invoke).ListensOn(c.Key)
		// The history does not show the server's timeout for batches, so any noticeable pause may exceed it.
		next := sent[i+1]
		if !staged || next.Client != c.Client || next.answeredAt-c.Invoke > clockSlack {
			return true
		}
	}
	return false
}
