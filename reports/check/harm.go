package check

import (
	"slices"

	jsmodel "github.com/unibus/unibus/reports/internal/model"
)

// Harm classifies a failure by its impact on a cluster's users. Lower values are more severe, and
// reports list them first.
type Harm int

// The kinds of harm, most severe first. Zero means that the result's code is not a known failure
// code.
const (
	HarmCrash    Harm = iota + 1 // a server crashed or misbehaved internally, which may explain other failures
	HarmLost                     // something acknowledged is gone, or is never delivered
	HarmAltered                  // something acknowledged was overwritten, or is there only in part
	HarmReturned                 // something deleted, purged or expired is still there, or has come back
	HarmWrong                    // a wrong answer or a duplicate; the data is still there
	HarmOutage                   // the cluster did not serve, or did not recover
	HarmSlow                     // the cluster served, but late or at a higher cost
	HarmFault                    // a fault did not act as planned
)

// ToData reports whether acknowledged data was lost or altered, or an acknowledged removal was undone. Exploration
// reports such a failure even if the reference build has it too.
func (h Harm) ToData() bool { return h == HarmLost || h == HarmAltered || h == HarmReturned }

// harms lists every failure code exactly once. TestEveryFailureHasAHarm fails if a new code is
// missing.
var harms = map[Harm][]string{
	HarmCrash: {CodePanicked, CodeExited, CodeAssertion, CodeDataRace},
	HarmLost: {
		CodeAckedMissing, CodeUnackedMissing, CodeHistoryLost, CodeStreamGone, CodeStreamReset, CodeStartLost,
		CodeSequenceGap, CodeExpiredEarly, CodeNotDelivered, CodeConsumerGone, CodeSkipped, CodeNeverFired,
		// The model of NATS:
		"stream-lost", "sequence-reused", "wrong-duplicate", "consumer-lost", "consumer-skipped", "copy-skipped",
		"schedule-never-fired",
		// An application:
		"publish-lost", "accepted-not-sent", "acked-without-work", "message-skipped", "id-collision", "effect-missing",
		// Raft invariants, checked during exploration. Only this one implies the loss of client data.
		"commit-lost",
	},
	HarmAltered: {
		CodeWrongSequence, CodeWrongSubject, CodeWrongValue, CodeRevReused, CodeCASViolation, CodeNotLinear,
		CodeHalfWritten, CodeConfigChanged, CodeNeverSent, CodeDelivDiffers, CodeExpectation,
		// The model of NATS:
		"content-changed", "config-lost", "batch-not-atomic", "fast-batch-gap", "counter-wrong", "condition-ignored",
		"copy-differs",
	},
	HarmReturned: {
		CodeCameBack, CodeNotRemoved,
		// The model of NATS:
		"stream-came-back",
	},
	HarmWrong: {
		// Streams and buckets:
		CodeFailedPresent, CodeDuplicated, CodeAcceptedAgain, CodeWrongAnswer, CodeReordered,
		CodeServedDeleted, CodeOverLimit, CodeStaleRead, CodeCASRefused, CodeRevOrder,
		CodeFiredEarly, CodeFiredTwice, codeNotCopied,
		// Consumers:
		CodeNotItsTurn, CodeTooOften, CodeTooEarly, CodePaused, CodeRedelivered, CodeNotRedelivered, CodeOutOfOrder,
		CodeOutsideFilter,
		// Replicas and nodes:
		CodeReplicasDiffer, CodeReplicaMissing, CodeReplicaDamaged, CodeContentsDiffer, CodeAckedNoQuorum,
		CodeReadyNoQuorum, CodeRefused, CodeNoReason, CodeReadyUnwritten, CodeReadyNoLogin, CodeHung, CodeReplicaReset,
		CodeKeepsRunning,
		// Users and access:
		CodeForbidden, CodeWronglyRefused, CodeNeverInForce, CodeTwoOwners, CodeNotIdempotent,
		// Figures that a scenario has measured:
		CodeOutOfBounds, CodeNotSame, CodeStillSame,
		// The model of NATS:
		"stored-twice", "refused-stored", "sequence-order", "wrong-message",
		"wrong-state", "wrongly-accepted", "wrong-refusal", "marker-missing", "batch-not-committed",
		"consumer-returned", "acked-redelivered", "consumer-rewound", "consumer-diverged", "consumer-config",
		"not-selected", "delivered-too-soon", "consumer-miscounted", "work-queue-shared", "advisory-missing",
		"copy-duplicated", "republish-differs", "counter-sum-wrong",
		"schedule-fired-twice", "schedule-misfired",
		"core-misrouted", "core-duplicated", "core-reordered", "core-wrong-reply", "core-interest-lost",
		"core-interest-stale",
		// Application bugs, which rank above the outages that they cause:
		"repeated-effect", "effect-repeated", "retry-without-id", "retry-with-new-id", "retry-after-window",
		"ack-wait-exceeded", "slow-consumer", "verify-failed", "never-reconnected", "one-server", "finishes-nothing",
		"publisher-hangs", "stays-silent",
	},
	HarmOutage: {
		CodeUnavailable, CodeNotConverged, CodeUnderRepl, CodeNeverReady, CodeStranded, CodeBehind, CodeSilent,
		CodeOpsFailed, CodeDisconnected, CodeDeafSubject, CodeNoAnswer,
		// The model of NATS:
		"stream-stalled", "consumer-stalled", "copy-stalled",
	},
	HarmSlow:  {CodeGapTooLong, CodeLate, CodeTooSlow, CodeExpiredLate, codeCostsMore},
	HarmFault: {CodeNotInForce, CodeNotHealed, CodeOthersAffected, CodeWasThere},
}

// Harm classifies a failed result of this checker. The zero Spec classifies by the result's code
// alone.
func (s Spec) Harm(r Result) Harm {
	if r.Code == CodeSkipped && s.Checker == (CoreDelivered{}).Name() {
		return HarmWrong // core NATS acknowledges nothing
	}
	if s.Headline(r).Lost > 0 {
		return HarmLost // the code names only one of the result's violations
	}
	if r.Code == CodeNotRemoved && isHarmlessLeftover(r) {
		return HarmWrong
	}
	harm := harmOfCode(r.Code)
	// A less harmful violation may have given the result its code. For StreamAccounting, only a purge requires a removal.
	keptPurged := s.Checker == (StreamAccounting{}).Name() && slices.Contains(r.OtherCodes, CodeNotRemoved)
	if keptPurged || slices.Contains(r.OtherCodes, CodeCameBack) {
		return min(harm, HarmReturned)
	}
	return harm
}

func harmOfCode(code string) Harm {
	for harm, codes := range harms {
		if slices.Contains(codes, code) {
			return harm
		}
	}
	return 0
}

// isHarmlessLeftover reports whether a result with [CodeNotRemoved] is only about messages that no client asked to
// remove: messages that stay after their consumers have acked them, and messages that a limit had evicted and has room
// for again. docs/guarantees.md allows the second kind.
func isHarmlessLeftover(r Result) bool {
	if r.Promise == promiseQueue || r.Promise == promiseConsumed {
		return true
	}
	mayBeHarmful := func(w Witness) bool { return w.About == nil || !jsmodel.IsHarmlessLeftover(w.About.Facts) }
	return len(r.Witnesses) > 0 && !slices.ContainsFunc(r.Witnesses, mayBeHarmful)
}
