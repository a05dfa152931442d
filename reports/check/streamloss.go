package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// This file reports failures of a whole stream: it vanished, or it rolled back and reused
// sequences. Such a failure also shows up as many lost messages. A result takes its code from its
// first violation, so the stream failure is placed first, to name the cause rather than the
// symptom.
//
// The facts come from package ledger, which derives them from the run's history and its inventories, the listings of a
// stream's sequences during the run. A rollback means that a stream had acked some sequence, and later assigned a lower
// one.

// withStreamFailures adds the stream's disappearance and rollbacks to j. The loss of the whole stream goes before j's
// violations, and a partial rollback after them. A rollback that discarded only messages which consumers may have
// removed already is a warning.
func withStreamFailures(stream *ledger.Stream, j judgement) judgement {
	totalLoss := vanishedViolations(stream)
	var partialLoss []*violation
	for _, rollback := range stream.Rollbacks {
		switch reset := rollbackViolation(stream, rollback); {
		case !stream.RollbackLostData(rollback):
			j.warnings = append(j.warnings, reset)
		case stream.RolledBackToStart(rollback):
			totalLoss = append(totalLoss, reset)
		default:
			partialLoss = append(partialLoss, reset)
		}
	}
	j.violations = slices.Concat(totalLoss, j.violations, partialLoss)
	return j
}

// withLostStream improves the diagnosis of checkers that look only at their clients' messages. If
// such a checker failed on a stream that vanished or restarted from its first sequence, that
// failure is listed first. The verdict never changes.
func (j judgement) withLostStream(c Checker, h *history.History) judgement {
	target := messageTarget(c)
	if target == "" || len(h.Inventories) == 0 {
		return j
	}
	if r := j.result(); r.Verdict != Fail || r.Code == CodeStreamGone || r.Code == CodeStreamReset {
		return j
	}
	streams := ledger.New(h).Streams
	for _, name := range sortedKeys(streams) {
		s := streams[name]
		// A bucket's checker names the bucket, not its stream. Skip a stream whose final contents cannot be loaded.
		if cmp.Or(s.Bucket, s.Target) != target || loadReadBacks(h, s) != nil {
			continue
		}
		lost := vanishedViolations(s)
		if i := slices.IndexFunc(s.Rollbacks, s.RolledBackToStart); i >= 0 {
			lost = append(lost, rollbackViolation(s, s.Rollbacks[i]))
			// A new message at the sequence of an acked one only looks like a redelivery.
			j.violations = without(j.violations, func(v *violation) bool { return v.code == CodeRedelivered })
		}
		j.violations = slices.Concat(lost, j.violations)
	}
	return j
}

// messageTarget returns the checker's stream or bucket if [judgement.withLostStream] applies to the
// checker, and "" otherwise.
func messageTarget(c Checker) string {
	switch c := c.(type) {
	case Trimmed: // wraps another checker, for a stream that may remove messages
		inner, _ := c.Check.checker() // nil on error, which yields ""
		return messageTarget(inner)
	case Appends:
		return c.Target
	case Deduplication:
		return c.Target
	case KeyRemoval:
		return c.Target
	case WorkQueue:
		return c.Target
	}
	return ""
}

// vanishedViolations returns a single violation if the stream disappeared without being deleted, or else
// nil.
func vanishedViolations(s *ledger.Stream) []*violation {
	during, ok := s.VanishedDuring()
	if !ok || len(s.Inventories) == 0 {
		return nil
	}
	gone := newViolation(CodeStreamGone, promiseMetadata, "") // the reason is set below
	gone.reason = fmt.Sprintf("%s is gone, although no client deleted it.", nameWithStorage(s))
	gone.add(atTime(during.To), "the cluster no longer knew %s, which was there at %.1f s", s.Name, seconds(during.From))
	return []*violation{gone}
}

// rollbackViolation returns the violation that describes a rollback.
func rollbackViolation(s *ledger.Stream, r ledger.Rollback) *violation {
	reset := newViolation(CodeStreamReset, promiseMetadata, "")
	reset.add(atTime(r.To), "the next sequence of %s was %d; it had acknowledged %d at %.1f s", s.Name, r.Next,
		r.MaxAckedSeq, seconds(r.From))
	reset.reason = fmt.Sprintf("%s lost its end: it went back from sequence %d to %d.", s.Name, r.MaxAckedSeq, r.Next)
	if s.RolledBackToStart(r) {
		reset.reason = fmt.Sprintf("%s began again after sequence %d, although no client deleted it.", nameWithStorage(s),
			r.MaxAckedSeq)
	}
	return reset
}

// nameWithStorage returns the stream's name for use in a sentence, noting memory storage.
func nameWithStorage(s *ledger.Stream) string {
	if s.Configs.Latest().Storage == "memory" {
		return s.Name + ", a stream in memory,"
	}
	return s.Name
}
