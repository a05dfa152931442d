package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file implements the checker Retention on top of the stream's ledger, which package ledger derives from the
// history. The ledger has one entry for each message that may have been stored, with the period in which it was stored
// and the earliest time at which a limit may have removed it. Its sequence is 0 if no client saw it.
//
// There are three kinds of evidence. The read-back, or drain, is what the stream held after the workload; its messages
// are the items. An inventory lists the sequences that the stream held at one moment of the run. A lookup is a client's
// request for the first message at or after some sequence. The limits come from s.Configs, the stream's configurations
// over time, and the byte count from s.Final, the last stream info.

// CodeExpiredLate means that a message outlived max_age or its TTL.
const CodeExpiredLate = "expired-late"

// ExpiryGrace is how long clients must keep looking up an expired message to show that it was
// removed late. It is twice the delay that the checker tolerates.
const ExpiryGrace = 2 * time.Duration(semantics.ExpiryGrace)

// RemovalGrace is how long a message may stay in its stream after its last ack.
const RemovalGrace = time.Duration(semantics.RemovalGrace)

const (
	promiseAge = "NATS (JetStream documentation, streams): a message is removed when max_age or its own TTL is over, " +
		"and not before."
	promiseConsumed = "NATS (JetStream documentation, retention policies): a work queue removes a message at its ack. " +
		"An interest stream removes it once every consumer that selects it has acknowledged it."
	promiseSize = "NATS (JetStream documentation, streams): a stream holds at most max_msgs messages, max_bytes bytes " +
		"and max_msgs_per_subject messages of each subject."
)

// Retention checks that a stream removes what it must: messages that were purged, consumed,
// expired, or stored before the stream was deleted. It also checks that the stream ends within its
// size limits, and that lookups during the run saw no message expire early or late.
//
// [StreamAccounting] checks the converse, that all other messages are kept. The result is
// inconclusive if the run exercised no removal, lookup or max_msgs limit.
type Retention struct {
	Target string `json:"target"` // the stream
}

// Name implements Checker.
func (Retention) Name() string { return "retention" }

// A removalRule is a rule that requires certain entries to be gone by the end of the run.
type removalRule struct {
	*violation
	due func(e *ledger.Entry) bool // reports whether the rule applies to e
}

// Indexes into the result of [removalRules].
const (
	removedByDeletion = iota
	removedByPurge
	removedByAck
	removedByExpiry
)

// removalRules returns the stream's removal rules. An entry is attributed to the first rule that applies.
func removalRules(s *ledger.Stream) []removalRule {
	return []removalRule{
		removedByDeletion: {
			violation: newViolation(CodeCameBack, promiseDeleted,
				"{message|messages} {is|are} in %s although it was deleted after {it|them}", s.Target),
			due: s.Deleted,
		},
		removedByPurge: {
			violation: newViolation(CodeNotRemoved, promisePurge,
				"{message|messages} {is|are} in %s although {it was|they were} purged", s.Target),
			due: s.Purged,
		},
		removedByAck: {
			violation: newViolation(CodeNotRemoved, promiseConsumed,
				"{message|messages} {is|are} in %s although its consumers are done with {it|them}", s.Target),
			due: s.MustBeConsumed,
		},
		removedByExpiry: {
			violation: newViolation(CodeExpiredLate, promiseAge,
				"{message|messages} {was|were} in %s more than %v after {it|they} had expired",
				s.Target, time.Duration(semantics.ExpiryGrace)),
			due: func(e *ledger.Entry) bool { return s.Overdue(e, s.Final.At) },
		},
	}
}

// judge reports each message that is in the read-back although a removal rule applies, or that an inventory saw
// after it had expired. It also counts the messages that are rightly gone, because a run in which nothing was
// removed, looked up or at its limit has not tested retention.
func (c Retention) judge(h *history.History) (judgement, error) {
	s, err := ledgerOf(h, c.Target)
	if err != nil {
		return judgement{}, err
	}
	var j judgement
	removals := removalRules(s)
	removed := 0
	late := removals[removedByExpiry].violation
	for _, e := range s.Entries {
		rule := slices.IndexFunc(removals, func(r removalRule) bool { return e.Seq != 0 && r.due(e) })
		inventory, outlived := s.HeldAfterExpiry(e)
		limitMayApply := e.KeptUntil <= s.ReadBack.At
		switch {
		case rule >= 0 && e.InReadBack:
			removals[rule].add(entryMoment(e), "%q (%s) is still at sequence %d", e.Value, e.Subject, e.Seq)
		case outlived:
			late.add(atTime(inventory.At), "%q was at sequence %d when it was %.1f s old", e.Value, e.Seq,
				seconds(inventory.Asked-e.Stored.To))
		case e.SurelyStored && !e.InReadBack && (rule >= 0 || limitMayApply): // rightly gone
			removed++
		}
	}
	for _, r := range removals {
		// Two rules share CodeNotRemoved, and the first violation with a code supplies its figure. Omit
		// them when empty, so that a count of 0 cannot hide the other rule's count.
		if r.count > 0 || r.code != CodeNotRemoved {
			j.violations = append(j.violations, r.violation)
		}
	}
	early, lookupCount := judgeLookups(s, late)
	j.violations = append(j.violations, early, judgeLimits(s))
	j.figures = []Figure{count("removed", removed), count("items", len(s.ReadBackItems)), count("lookups", lookupCount)}
	j.passReason = fmt.Sprintf(
		"%s has removed %s and holds %d. It holds none that a limit, an ack or an operator action should have removed.",
		c.Target, text.Count(removed, "{message|messages}"), len(s.ReadBackItems))
	if lookupCount > 0 {
		j.passReason += fmt.Sprintf(" %s found no message that expired early or late.",
			text.Count(lookupCount, "{lookup|lookups}"))
	}
	// Nothing was removed or looked up, and the stream is not full, so a pass would mean nothing.
	maxMsgs := s.Configs.Latest().MaxMsgs
	full := maxMsgs > 0 && int64(len(s.ReadBackItems)) >= maxMsgs
	if removed+lookupCount == 0 && !full {
		j.whyInconclusive = inconclusive(CodeNotPromised,
			"What %s removes: in this run, no limit, max_age or ack by a test client required it to remove a message.", c.Target)
	}
	return j, nil
}

// judgeLookups checks the lookups that clients made during the run. It adds messages that expired
// late to late, and returns the messages that vanished early and the number of lookups checked.
func judgeLookups(s *ledger.Stream, late *violation) (early *violation, judged int) {
	early = newViolation(CodeExpiredEarly, promiseAge,
		"{message|messages} {was|were} gone from %s before a limit or {its|their} age allowed it", s.Target)
	reported := map[*ledger.Entry]bool{}
	for op := range s.Lookups {
		judged++
		if e := s.EntryAt(op.Value, op.Seq); e != nil && !reported[e] && s.Overdue(e, op.Invoke) {
			reported[e] = true
			if _, counted := s.HeldAfterExpiry(e); counted {
				continue // already reported from an inventory
			}
			late.add(atOps(op), "%q was at sequence %d when it was %.1f s old", e.Value, e.Seq, seconds(op.Invoke-e.Stored.To))
		}
	}
	for e, op := range s.Misses { // each message that a lookup skipped
		if s.MustFind(e, op) {
			early.add(atOps(op), "%q was gone from sequence %d when it was at most %.1f s old", e.Value, e.Seq,
				seconds(op.Complete-e.Stored.From))
		}
	}
	return early, judged
}

// judgeLimits checks the final contents against max_msgs, max_bytes and max_msgs_per_subject. A
// limit counts as exceeded only if it is exceeded in every configuration that may have been active.
func judgeLimits(s *ledger.Stream) *violation {
	over := newViolation(CodeOverLimit, promiseSize, "{limit|limits} of %s {is|are} exceeded", s.Target)
	at := s.ReadBack.At
	exceeds := func(n int64, limit func(*semantics.StreamConfig) int64) bool {
		return s.Configs.Always(semantics.Since(at), func(c *semantics.StreamConfig) bool {
			return limit(c) > 0 && n > limit(c)
		})
	}
	c := s.Configs.Latest()
	if n := int64(len(s.ReadBackItems)); exceeds(n, func(c *semantics.StreamConfig) int64 { return c.MaxMsgs }) {
		over.add(atTime(at), "it has %d {message|messages}, and max_msgs is %d", n, c.MaxMsgs)
	}
	if n := int64(s.Final.Bytes); exceeds(n, func(c *semantics.StreamConfig) int64 { return c.MaxBytes }) {
		over.add(atTime(at), "it has %d {byte|bytes}, and max_bytes is %d", n, c.MaxBytes)
	}
	subjects := map[string]int64{}
	for _, it := range s.ReadBackItems {
		subject := it.Key
		subjects[subject]++
	}
	for _, name := range sortedKeys(subjects) {
		if exceeds(subjects[name], func(c *semantics.StreamConfig) int64 { return c.MaxPerSubject }) {
			over.add(atTime(at), "it has %d {message|messages} of %s, and max_msgs_per_subject is %d", subjects[name], name,
				c.MaxPerSubject)
		}
	}
	return over
}

// corruptions returns the self-tests, which damage a passing history to show that the checker notices.
func (c Retention) corruptions() []Corruption {
	return []Corruption{
		{Name: "keep-deleted", Verdict: Fail, Code: CodeCameBack, Needs: "a message of a stream that was deleted",
			Apply: c.keepRemoved(removedByDeletion)},
		{Name: "keep-purged", Verdict: Fail, Code: CodeNotRemoved, Needs: "a message that was purged",
			Apply: c.keepRemoved(removedByPurge)},
		{Name: "keep-consumed", Verdict: Fail, Code: CodeNotRemoved, Needs: "a message that consumers removed",
			Apply: c.keepRemoved(removedByAck)},
		{Name: "exceed-limit", Verdict: Fail, Code: CodeOverLimit, Needs: "a stream that is full", Apply: c.exceedLimit},
		{Name: "expire-late", Verdict: Fail, Code: CodeExpiredLate, Needs: "a lookup long after a message expired",
			Apply: c.changeLookup(
				func(s *ledger.Stream, e *ledger.Entry, op *history.Op) bool {
					// The lookup starts at e (Prev), and finds it (Seq).
					op.Prev, op.Seq, op.Value = e.Seq, e.Seq, e.Value
					return s.Overdue(e, op.Invoke)
				})},
		{Name: "expire-early", Verdict: Fail, Code: CodeExpiredEarly, Needs: "a lookup before a message expired",
			Apply: c.changeLookup(
				func(s *ledger.Stream, e *ledger.Entry, op *history.Op) bool {
					// The lookup starts at e, and finds nothing.
					op.Prev, op.Seq, op.Value = e.Seq, 0, ""
					return s.MustFind(e, op)
				})},
	}
}

// keepRemoved returns a corruption that restores a message removed by the rule at index reason in
// [removalRules].
func (c Retention) keepRemoved(reason int) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		s, err := ledgerOf(h, c.Target)
		if err != nil {
			return ""
		}
		removals := removalRules(s)
		return restoreRemoved(s, h, rng, func(e *ledger.Entry) bool {
			return slices.IndexFunc(removals, func(r removalRule) bool { return r.due(e) }) == reason
		})
	}
}

// exceedLimit restores a message to a stream or subject that is exactly at its limit.
func (c Retention) exceedLimit(h *history.History, rng *rand.Rand) string {
	s, err := ledgerOf(h, c.Target)
	if err != nil {
		return ""
	}
	subjects := map[string]int64{}
	removals := removalRules(s)
	for _, it := range s.ReadBackItems {
		subject := it.Key
		subjects[subject]++
	}
	return restoreRemoved(s, h, rng, func(e *ledger.Entry) bool {
		atLimit := s.Configs.Always(semantics.Since(s.ReadBack.At), func(c *semantics.StreamConfig) bool {
			streamFull := c.MaxMsgs > 0 && c.MaxMsgs == int64(len(s.ReadBackItems))
			subjectFull := c.MaxPerSubject > 0 && c.MaxPerSubject == subjects[e.Subject]
			return streamFull || subjectFull
		})
		return atLimit && !slices.ContainsFunc(removals, func(r removalRule) bool { return r.due(e) })
	})
}

// restoreRemoved picks a removed message that satisfies fits, and inserts it into the read-back.
func restoreRemoved(s *ledger.Stream, h *history.History, rng *rand.Rand, fits func(*ledger.Entry) bool) string {
	i := pick(rng, s.Entries, func(e **ledger.Entry) bool {
		_, taken := readBackOf(s).at((*e).Seq)
		return (*e).Seq != 0 && !taken && s.Exists() && fits(*e)
	})
	if i < 0 {
		return ""
	}
	e := s.Entries[i]
	at, _ := slices.BinarySearchFunc(s.ReadBackItems, e.Seq, bySeq)
	readBackOf(s).replace(h, slices.Insert(slices.Clone(s.ReadBackItems), at,
		history.Item{Target: s.Target, Seq: e.Seq, Key: e.Subject, Value: e.Value}))
	return fmt.Sprintf("left sequence %d in the stream", e.Seq)
}

// replace appends a new read-back with the given items to h. It supersedes rb, because checkers use
// only a target's last read-back.
func (rb readback) replace(h *history.History, items []history.Item) {
	d := rb.drain
	d.Items = len(items)
	h.Items = slices.Concat(h.Items, items)
	h.Drains = append(slices.Clone(h.Drains), d)
}

// changeLookup returns a corruption that appends a modified copy of the last or first lookup made while no fault
// disturbed the cluster. rewrite changes the lookup's result for an entry, and reports whether the new result is a
// violation.
func (c Retention) changeLookup(rewrite func(*ledger.Stream, *ledger.Entry, *history.Op) bool) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		s, err := ledgerOf(h, c.Target)
		if err != nil {
			return ""
		}
		lookups := without(h.Ops, func(op history.Op) bool {
			return !acked(&op, c.Target, history.Lookup) || s.Unstable(semantics.Between(op.Invoke, op.Complete))
		})
		if len(lookups) == 0 {
			return ""
		}
		// The last lookup is the most likely to follow an expiry, and the first to precede one.
		for _, op := range []history.Op{lookups[len(lookups)-1], lookups[0]} {
			violates := func(e **ledger.Entry) bool { return (*e).Seq != 0 && rewrite(s, *e, &op) }
			if i := pick(rng, s.Entries, violates); i >= 0 {
				rewrite(s, s.Entries[i], &op) // pick has left op rewritten for whichever entry it tried last
				addOp(h, op)
				return fmt.Sprintf("changed what a lookup found at sequence %d", op.Prev)
			}
		}
		return ""
	}
}
