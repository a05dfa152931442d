package model

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks a stream's reads (gets and stream infos) for lost messages, and for messages that should have been
// removed.
//
// Clients cannot see when the server stores or removes a message, so the model keeps bounds in an entry for each
// sequence. For example, a message is sent at 1s and acked at 2s. A request to delete it is sent at 5s and confirmed
// at 8s, and a get that is sent to the leader at 6s still finds it:
//
//	1s  stored.From          the message may be present
//	2s  stored.To            it must be present
//	5s  replicaMayLackSince  a replica, which may be ahead of the leader, may have removed it
//	6s  lastSeenOnLeader     the leader still had it, so removed.From is 6s rather than 5s
//	8s  removed.To           it must be gone; forever if nothing requires its removal
//
// A read that misses the message between stored.To and removed.From shows a loss. A read that finds it after
// removed.To shows a failed removal.
//
// Only an upToDate read, which the sole leader answered, is held to exactly these bounds. Any other read may come from
// a replica that lags. The lag has a limit, except in an unstable period: the time around a fault or an election.
//
// s.require reports a violation of a rule if its condition is false, and returns the condition.

// checkReads checks that each read finds what must be present, and nothing that must be gone. It
// also fills in [Report.DeterminedGets].
func (s *stream) checkReads() {
	lost := s.checkAbsences()
	for _, e := range s.entries {
		if lost[e] {
			continue
		}
		if !s.checkStaysRemoved(e) {
			break // one failed removal can leave many entries behind; report only the first
		}
	}
	s.reportDeterminedGets()
	s.acceptLossesAsRemovals()
}

// checkAbsences reports the messages that a read missed although nothing can have removed them, and returns their
// entries.
func (s *stream) checkAbsences() (lost map[*entry]bool) {
	lost = map[*entry]bool{}
	for _, r := range s.reads {
		// Known bugs are recognized by the context of a loss, such as "after purge, restart". Report one loss for each
		// distinct context, so that a known bug cannot hide another bug.
		reported := map[string]bool{}
		s.countCheck(ackedMissing)
		s.forEachMissing(r, func(e *entry) {
			if lost[e] || r.mayMiss(e) {
				return
			}
			lost[e] = true
			if context := s.describeEntry(e, r.during.To); !reported[context] {
				reported[context] = true
				s.reportAbsence(r, e, context)
			}
		})
	}
	return lost
}

// mayMiss reports whether a removal can explain why r did not find e.
func (r *read) mayMiss(e *entry) bool {
	mayBeRemoved := r.during.To >= e.removed.From
	replicaMayLack := !r.upToDate && r.during.To >= e.replicaMayLackSince
	// If the leader was seen with the message after it had to be gone, then that earlier read is the wrong one, and
	// checkStaysRemoved reports it.
	removedLate := e.removed.To < e.lastSeenOnLeader && e.lastSeenOnLeader <= r.during.To
	return mayBeRemoved || replicaMayLack || removedLate
}

// forEachMissing calls f for each entry that the responding node must have received, but did not
// have.
func (s *stream) forEachMissing(r *read, f func(*entry)) {
	withLag := r.during
	if !r.upToDate {
		withLag.From -= semantics.MaxPropagationDelay
	}
	// The audit, in which the clients read everything back, comes after all faults, so no replica is still behind.
	lagIsBounded := !s.unstable(withLag) || r.Invoke >= s.auditStart && r.inStablePeriod
	for _, a := range r.absences {
		for _, e := range s.entriesBetween(a.first, a.last) {
			reachedNode := a.nodeHadPassed || lagIsBounded && e.stored.Before(withLag)
			afterStartTime := a.startTime == 0 || e.timestamp >= a.startTime && !s.hadWrongClock()
			if reachedNode && e.matches(a.filter) && afterStartTime {
				f(e)
			}
		}
	}
}

// noteAbsences records that the entries missing from an up-to-date read must stay removed. For
// example, a deletion that timed out may or may not have taken effect, but once a read has missed
// the message, it must not come back. It runs before checkReads.
func (s *stream) noteAbsences(r *read) {
	if r.upToDate {
		s.forEachMissing(r, func(e *entry) { e.requireRemoval(r.during.To, fact{} /* cause unknown */) })
	}
}

// acceptLossesAsRemovals keeps later rules from reporting the same losses again. If the leader lost a message, then
// noteAbsences has set removed.To to a time before removed.From, and the message would still count as present.
func (s *stream) acceptLossesAsRemovals() {
	for _, e := range s.entries {
		e.removed.From = min(e.removed.From, e.removed.To)
	}
}

// reportAbsence reports that read r did not find e. context is the result of
// [stream.describeEntry].
func (s *stream) reportAbsence(r *read, e *entry, context string) {
	what := fact{text: fmt.Sprintf("sequence %d", e.seq)}
	if ttl := e.Get(headerTTL); ttl != "" {
		what = fact{"ttl", what.text + " with the TTL " + ttl}
		if ttl == "never" {
			what.id = "ttl-never"
		}
	}
	evidence := ops(e.publish, r.call)
	seenAgain := e.lastSeenOnLeader > r.during.To
	mayHaveBeenRemoved := e.replicaMayLackSince <= r.during.To
	switch {
	case !r.upToDate:
		s.require(ackedMissing.as("on-replica"), false, evidence,
			"%v has a replica that lacks %s, which nothing removed.%s", s, what, context)
	case seenAgain && mayHaveBeenRemoved:
		s.require(notRemoved.as("came-back"), false, append(evidence, e.lastSeenOp),
			"%v had removed %s, and later had it again.%s", s, what, s.reappearanceHint(e, e.lastSeenOnLeader))
	case seenAgain:
		s.require(ackedMissing.as("came-back"), false, append(evidence, e.lastSeenOp),
			"%v did not find %s, and later had it again.%s", s, what, context)
	case e.wasAcked():
		s.require(ackedMissing.as("acked"), false, evidence,
			"%v lost %s, which it had acknowledged and nothing removed.%s", s, what, context)
	default:
		s.require(ackedMissing.as("stored"), false, evidence,
			"%v lost %s, which it had stored and nothing removed.%s", s, what, context)
	}
}

// checkStaysRemoved checks that no client found e after it must have been removed, and reports
// whether that holds. A replica that serves direct gets has [semantics.ExpiryGrace] of stable time
// to apply the removal.
func (s *stream) checkStaysRemoved(e *entry) bool {
	if e.removed.To == forever {
		return true
	}
	cause := cmp.Or(e.removalCause, fact{"gone", "it was gone"})
	s.countCheck(notRemoved)
	if e.lastSeenOnLeader > e.removed.To {
		return s.require(notRemoved.as("on-leader"), false, append(ops(e.publish), e.lastSeenOp),
			"%v still had sequence %d after %s.%s", s, e.seq, cause, s.reappearanceHint(e, e.lastSeenOnLeader))
	}
	for _, x := range e.observations {
		mayBeFromReplica := !x.upToDate && x.cameFrom(apiDirectGet)
		if !mayBeFromReplica || s.unstable(x.during) {
			continue
		}
		if x.during.From > s.afterStableTime(e.removed.To, semantics.ExpiryGrace) {
			return s.require(notRemoved.as("on-replica"), false, append(ops(e.publish), x.op),
				"%v has a replica that still had sequence %d after %s.%s", s, e.seq, cause, s.reappearanceHint(e, x.during.From))
		}
	}
	return true
}

// reportDeterminedGets adds the stream's gets that have only one allowed response to the report. The checker's
// self-test corrupts those responses, and expects a violation.
func (s *stream) reportDeterminedGets() {
	var ids []int64
	for _, e := range s.entries {
		ids = append(ids, s.determinedGets(e)...)
	}
	if len(ids) > 0 && s.inScope(s.name) {
		s.report.DeterminedGets = append(s.report.DeterminedGets, ids)
	}
}

// determinedGets returns the IDs of the gets for which e was the only allowed response.
func (s *stream) determinedGets(e *entry) (ids []int64) {
	if !e.hasPlainPublish() || !e.wasAcked() {
		return nil
	}
	for _, x := range e.observations {
		if !x.upToDate || !x.cameFrom(apiMsgGet) {
			continue
		}
		mustBePresent := e.stored.Before(x.during) && x.during.To < e.replicaMayLackSince
		if mustBePresent && !s.unstable(x.during) && !asksByTime(x.op) {
			ids = append(ids, x.op.ID)
		}
	}
	return ids
}

// asksByTime reports whether a get has a start time. Such a get is allowed to find nothing, because the server
// first maps the time to a sequence, whose message may be gone.
func asksByTime(op *history.Op) bool {
	var q getRequest
	return json.Unmarshal([]byte(op.Wire.Data), &q) == nil && q.Start != nil
}
