package check

import "slices"

// Harm is what a failure does to the users of a cluster. Reports lead with the lowest value.
type Harm int

// The kinds of harm, the gravest first. Zero is no kind: the code is that of no known failure.
const (
	HarmCrash   Harm = iota + 1 // a server broke; other failures may follow from that
	HarmLost                    // something acknowledged is gone, or is never delivered
	HarmAltered                 // something acknowledged was overwritten, or is there only in part
	HarmWrong                   // a wrong answer or a duplicate; the data is still there
	HarmOutage                  // the cluster did not serve, or did not recover
	HarmSlow                    // it did, but late or at a higher cost
	HarmFault                   // a fault did not act as planned
)

// ToData reports whether acknowledged data is lost or altered. Exploration does not excuse such a failure
// because another build has it too.
func (h Harm) ToData() bool { return h == HarmLost || h == HarmAltered }

// harms has the code of every failure once. TestEveryFailureHasAHarm demands a place for a new one.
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
		// Raft, which exploration watches. Its other rules say nothing about a client's data by themselves.
		"commit-lost",
	},
	HarmAltered: {
		CodeWrongSequence, CodeWrongSubject, CodeWrongValue, CodeRevReused, CodeCASViolation, CodeNotLinear,
		CodeHalfWritten, CodeConfigChanged, CodeNeverSent, CodeDelivDiffers, CodeExpectation,
		// The model of NATS:
		"content-changed", "config-lost", "batch-not-atomic", "fast-batch-gap", "counter-wrong", "condition-ignored",
		"copy-differs",
	},
	HarmWrong: {
		// Streams and buckets:
		CodeFailedPresent, CodeDuplicated, CodeAcceptedAgain, CodeWrongAnswer, CodeReordered,
		CodeCameBack, CodeServedDeleted, CodeNotRemoved, CodeOverLimit, CodeStaleRead, CodeCASRefused, CodeRevOrder,
		CodeFiredEarly, CodeFiredTwice, codeNotCopied,
		// Consumers:
		CodeNotItsTurn, CodeTooOften, CodeTooEarly, CodePaused, CodeRedelivered, CodeNotRedelivered, CodeOutOfOrder,
		CodeOutsideFilter,
		// Replicas and nodes:
		CodeReplicasDiffer, CodeReplicaMissing, CodeReplicaDamaged, CodeContentsDiffer, CodeAckedNoQuorum,
		CodeReadyNoQuorum, CodeRefused, CodeNoReason, CodeReadyUnwritten, CodeReadyNoLogin, CodeHung,
		// Users and access:
		CodeForbidden, CodeWronglyRefused, CodeNeverInForce, CodeTwoOwners, CodeNotIdempotent,
		// Figures that a scenario has measured:
		CodeOutOfBounds, CodeNotSame, CodeStillSame,
		// The model of NATS:
		"stored-twice", "refused-stored", "stream-came-back", "sequence-order", "wrong-message",
		"wrong-state", "wrongly-accepted", "wrong-refusal", "marker-missing", "batch-not-committed",
		"consumer-returned", "acked-redelivered", "consumer-rewound", "consumer-diverged", "consumer-config",
		"not-selected", "delivered-too-soon", "consumer-miscounted", "work-queue-shared",
		"copy-duplicated", "republish-differs", "counter-sum-wrong",
		"schedule-fired-twice", "schedule-misfired",
		"core-misrouted", "core-duplicated", "core-reordered", "core-wrong-reply", "core-interest-lost",
		"core-interest-stale",
		// An application. Its mistake comes before the outage that follows from it.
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

// Harm returns the harm of a failure of this checker. The zero Spec goes by the code alone.
func (s Spec) Harm(r Result) Harm {
	if r.Code == CodeSkipped && s.Checker == (CoreDelivered{}).Name() {
		return HarmWrong // core NATS acknowledges nothing
	}
	if s.Headline(r).Lost > 0 {
		return HarmLost // the code names only one of the result's violations
	}
	for harm, codes := range harms {
		if slices.Contains(codes, r.Code) {
			return harm
		}
	}
	return 0
}
