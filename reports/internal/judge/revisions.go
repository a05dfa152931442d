package judge

import (
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/conduct"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file lists the changes to the checkers' rules. Verification reruns a bundle's claims, and normally treats a
// different verdict as a sign of tampering. But correcting a rule can also change the verdict of an honest bundle. So
// each bundle stores the revision under which it was checked, and a different verdict is tolerated for the claims that
// a later revision affects.
//
// A bundle is the folder with the evidence of one run. Its proof stores the verdict of each claim, which is a checker
// with its parameters.

// A revision is a rule change that can alter the verdicts of some checkers. A bundle from before the revision keeps its
// recorded verdicts for the affected claims.
type revision struct {
	number   int // as in [reports.Evidence.Rules]
	checkers []check.Checker
	changed  string // describes the change; only for documentation
	// appliesTo narrows the revision to some claims of its checkers; nil means all.
	appliesTo func(reports.Claim, *history.History) bool
}

// revisions is in ascending order. To correct a rule or a tolerance, add a row with the next number.
var revisions = []revision{{
	number: 1,
	checkers: []check.Checker{check.JetStream{}, check.Retention{}, check.CatchUp{}, check.ConsumerDelivery{},
		check.StreamAccounting{}},
	changed:   "A missing message counts as legitimately removed only if there is evidence about that message.",
	appliesTo: mayExcuseRemovals,
}, {
	number:   2,
	checkers: []check.Checker{check.Application{}},
	changed:  "An application's work, its message IDs and its responses to the harness's requests are checked too.",
}, {
	number: 3,
	checkers: []check.Checker{check.Trimmed{}, check.Retention{}, check.CatchUp{}, check.ConsumerDelivery{},
		check.StreamAccounting{}},
	changed:   "A missing message is checked as of the time at which a client found it missing.",
	appliesTo: mayExcuseRemovals,
}, {
	number: 4,
	checkers: []check.Checker{check.Trimmed{}, check.Retention{}, check.CatchUp{}, check.ConsumerDelivery{},
		check.StreamAccounting{}, check.DeliveryGap{}, check.ReplicaAgreement{}},
	changed: "Removing a message later does not justify that it was missing or delayed earlier. A stream that " +
		"started over has lost only the messages that it had to hold at that time.",
	appliesTo: mayExcuseRemovals,
}, {
	number:   5,
	checkers: []check.Checker{check.StreamMetadata{}, check.ConsumerDelivery{}},
	changed: "An absent setting equals its default. A configuration update that was undone is detected even if the " +
		"setting was unset before.",
}, {
	number:   6,
	checkers: []check.Checker{check.JetStream{}, check.StreamAccounting{}},
	changed: "A stream's settings alone justify neither a gap in a mirror or source that is at its limit, nor a " +
		"message that a replica with TTLs lacks.",
	appliesTo: mayExcuseRemovals,
}, {
	number: 7,
	checkers: []check.Checker{check.Retention{}, check.CatchUp{}, check.ConsumerDelivery{}, check.StreamAccounting{},
		check.DeliveryGap{}, check.ReplicaAgreement{}},
	changed: "A late redelivery counts as a delivery gap, and a removed message must not be redelivered. A consumer " +
		"that was created late must deliver its backlog. A replica must have had time to catch up.",
	appliesTo: mayExcuseRemovals,
}, {
	number:   8,
	checkers: []check.Checker{check.Application{}},
	changed: "A subscription that the application closed is not checked for missed messages. A duplicate without " +
		"an effect is a warning. A request over NATS is not its own result, and a payload can match a field.",
}, {
	number:   9,
	checkers: []check.Checker{check.JetStream{}},
	changed:  "A consumer at its max_ack_pending, or after a nak with a delay, has not stalled before a message is due.",
}, {
	number:   10,
	checkers: []check.Checker{check.Application{}},
	changed: "A rule covers stored messages that the application skipped. A consumer that the application stops " +
		"during a fault is a warning.",
}, {
	number:   11,
	checkers: []check.Checker{check.ConsumerDelivery{}},
	changed:  "A consumer fails if it keeps sending new messages while a redelivery is due.",
}, {
	number:   12,
	checkers: []check.Checker{check.Application{}},
	changed: "A rule fails if its reader was stopped or paused, or if a fault used up a message's max_deliver. " +
		"A watcher need not get the revisions that were replaced before it started.",
}, {
	number:   13,
	checkers: []check.Checker{check.JetStream{}, check.ConsumerDelivery{}},
	changed: "A sourced counter without a message has the value 0. A claim with a stream prefix includes every check " +
		"of its streams. An unset ack_wait is 30 s when checking for an early redelivery.",
}, {
	number:   14,
	checkers: []check.Checker{check.Trimmed{}, check.CatchUp{}, check.StreamAccounting{}, check.Retention{}},
	changed: "Removals explain a lack of evidence only if the unmodified history has enough. A message that a " +
		"vanished mirror or source lacked is checked at the time of the lookup that missed it.",
	appliesTo: mayExcuseRemovals,
}, {
	number: 15,
	checkers: []check.Checker{check.StreamAccounting{}, check.Appends{}, check.WorkQueue{}, check.KVDurable{},
		check.Trimmed{}},
	changed:   "A stream that has vanished has lost its acked writes, although it could not be read back.",
	appliesTo: hasAbsentStream,
}, {
	number: 16,
	checkers: []check.Checker{check.Trimmed{}, check.Retention{}, check.CatchUp{}, check.ConsumerDelivery{},
		check.StreamAccounting{}, check.DeliveryGap{}, check.ReplicaAgreement{}},
	changed: "A mirror or source that reads through a named consumer acks that consumer's messages, and copies only " +
		"what that consumer selects.",
	appliesTo: hasCopyWithNamedConsumer,
}, {
	number:   17,
	checkers: []check.Checker{check.JetStream{}},
	changed: "A refused atomic batch needs a cause, and so does a message with headers that is refused as too large. A " +
		"confirmed update holds for all settings, and keeps a consumer's state. A consumer's start time also holds on a " +
		"mirror and after a restart.",
}, {
	number:    18,
	checkers:  []check.Checker{check.Application{}},
	changed:   "Publishes with an expected sequence, and atomic batches, are checked for losses and duplicates.",
	appliesTo: hasConditionalPublish,
}, {
	number:    19,
	checkers:  []check.Checker{check.Application{}},
	changed:   "A fault on a service that does not use NATS, such as a database, may affect every instance.",
	appliesTo: hasFaultOnDependency,
}, {
	number:    20,
	checkers:  []check.Checker{check.StreamAccounting{}, check.Appends{}, check.Trimmed{}},
	changed:   "A replica of an interest stream may lack the messages of a consumer that expired after the read-back.",
	appliesTo: hasInterestStream,
}, {
	number:    21,
	checkers:  []check.Checker{check.HealthCheck{}},
	changed:   "A node that runs although it must not has a failure code of its own.",
	appliesTo: forbidsLiveness,
}, {
	number:   22,
	checkers: []check.Checker{check.ReplicaAgreement{}},
	changed: "The replicas of running nodes may differ by the messages of a consumer that has expired, and their files " +
		"by a message that has just expired.",
	appliesTo: comparesRunningNodes,
}, {
	number:    23,
	checkers:  []check.Checker{check.ReplicaAgreement{}, check.StreamAccounting{}, check.Appends{}, check.Trimmed{}},
	changed:   "A consumer is active until the read-back, and its expiry does not explain the loss of a replica's end.",
	appliesTo: hasInterestStream,
}}

// RulesRevision is the value of [reports.Evidence.Rules] that this version writes.
var RulesRevision = revisions[len(revisions)-1].number

// mayExcuseRemovals reports whether c's checker may accept a missing message as legitimately removed. It is false only
// for the accounting of a stream that must keep every message, where a loss fails under every revision.
func mayExcuseRemovals(c reports.Claim, h *history.History) bool {
	var accounting check.StreamAccounting
	if c.Spec.Checker != accounting.Name() {
		return true
	}
	_ = json.Unmarshal(c.Spec.Params, &accounting) // the checker has already validated the parameters
	stream := ledger.New(h).Streams[accounting.Target]
	// Without AsConfigured, the claim requires every message whatever the stream's limits and retention.
	return accounting.AsConfigured && stream != nil && stream.MayRemoveMessages()
}

func hasInterestStream(_ reports.Claim, h *history.History) bool {
	for _, stream := range ledger.New(h).Streams {
		if stream.Configs.Latest().Retention == semantics.Interest {
			return true
		}
	}
	return false
}

func comparesRunningNodes(c reports.Claim, _ *history.History) bool {
	var agreement check.ReplicaAgreement
	_ = json.Unmarshal(c.Spec.Params, &agreement) // the checker has already validated the parameters
	return agreement.Running
}

// forbidsLiveness reports whether c requires that a node's live endpoint does not answer 200.
func forbidsLiveness(c reports.Claim, _ *history.History) bool {
	var health check.HealthCheck
	_ = json.Unmarshal(c.Spec.Params, &health) // the checker has already validated the parameters
	return health.Probe == "live" && (health.Want == check.WantNever200 || health.Want == check.WantEndsNot200)
}

// hasAbsentStream reports whether the cluster said at some time that a stream does not exist.
func hasAbsentStream(_ reports.Claim, h *history.History) bool {
	return slices.ContainsFunc(h.Events, func(e history.Event) bool {
		description, ok := e.Metadata()
		return ok && description.Status == history.StreamAbsent
	})
}

// hasCopyWithNamedConsumer reports whether a mirror or source names the consumer through which it reads its origin.
func hasCopyWithNamedConsumer(_ reports.Claim, h *history.History) bool {
	for _, stream := range ledger.New(h).Streams {
		for _, consumer := range stream.Consumers {
			if consumer.ReadByCopy {
				return true
			}
		}
	}
	return false
}

func hasConditionalPublish(_ reports.Claim, h *history.History) bool {
	return slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool { return x.Conditional })
}

func hasFaultOnDependency(_ reports.Claim, h *history.History) bool {
	dependencies := conduct.Dependencies(h)
	return slices.ContainsFunc(history.Faults(h), func(f history.FaultRun) bool {
		return conduct.HitsDependency(f, dependencies)
	})
}

// RulesChangedFor reports whether the rules of a claim have changed since its bundle was written.
func RulesChangedFor(c reports.Claim, ev reports.Evidence, h *history.History) bool {
	judgesClaim := func(checker check.Checker) bool { return checker.Name() == c.Spec.Checker }
	return slices.ContainsFunc(revisions, func(r revision) bool {
		if r.number <= ev.Rules || !slices.ContainsFunc(r.checkers, judgesClaim) {
			return false
		}
		return r.appliesTo == nil || r.appliesTo(c, h)
	})
}
