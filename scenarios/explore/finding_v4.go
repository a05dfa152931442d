package explore

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file derives the [Identity] of a finding that has none. Up to release 0.8.0, findings of the formats 4 and 5 had
// only sentences: the detail, and the cause, which is the detail without the particulars of the run.
//
// The patterns below describe what those releases wrote. They are complete, and must not follow later changes to a
// checker's sentences.

// identityFromSentences returns the identity that the failure of f has today. It returns nil if the sentences do not
// tell, and f then matches any failure with its claim and code.
func identityFromSentences(f Finding) *Identity {
	if f.Cause == "" {
		return nil
	}
	cause, errors, _ := strings.Cut(f.Cause, "; last errors: ")
	id := &Identity{Errors: errors}
	switch {
	case isAppClaim(f.Claim), f.Code == "busy-loop":
	case f.Claim == "model-allows":
		id.Facts = v4Facts(v4ModelFacts[f.Code], f.Detail)
		if m := v4ModelQuote.FindStringSubmatch(cause); m != nil {
			id.Quote = m[1] + m[2]
		}
	case f.Claim == raftClaimID:
		id.Facts = v4Facts(v4RaftFacts, cause)
	case f.Claim == engine.ExitsClaim:
		return v4ExitIdentity(cause)
	case f.Claim == HarnessClaim, f.Claim == "no-leak", f.Claim == checkupClaimID && f.Code == "no-report":
		id.Quote = cause
	case f.Claim == checkupClaimID && f.Code == "alarm":
		id.Facts = cause
	case f.Code == check.CodeAssertion:
		id.Quote = strings.Replace(cause, " on NODE: ", ": ", 1)
	case f.Code == check.CodeOutOfBounds:
		var failed bool
		if id.Object, id.Quote, failed = strings.Cut(cause, " failed: "); !failed {
			return nil
		}
	case f.Code == check.CodeNotConverged, f.Code == check.CodeReplicasDiffer:
		if id.Facts = v4Facts(v4StallFacts, cause); id.Facts == "" {
			return nil
		}
		if id.Facts == "lacks-last" && strings.Count(f.Detail, "has 0 messages") == 2 {
			id.Facts = "lacks-last-empty"
		}
		if m := v4Stream.FindStringSubmatch(cause); m != nil {
			id.Object = m[1] + m[2]
		}
		_, id.Quote, _ = strings.Cut(cause, " has exited with code ")
	case f.Code == check.CodeReplicaDamaged:
		m := v4Damage.FindStringSubmatch(cause)
		if m == nil {
			return nil
		}
		id.Object, id.Quote = m[1], m[2]
	case f.Claim == checkupClaimID, f.Code == check.CodeWrongAnswer, f.Code == check.CodeRefused,
		f.Code == check.CodeReplicaMissing:
		return nil
	case f.Code == check.CodeSequenceGap && v4AlsoOverLimit.MatchString(cause):
		id.Facts = check.CodeOverLimit
	case strings.Contains(cause, ". "): // each further sentence stands for a further code, and does not name it
		return nil
	}
	return id
}

var (
	v4AlsoOverLimit = regexp.MustCompile(`^[^.]+\. N messages of \S+ (are more than|exceed) its limit$`)

	v4ModelQuote = regexp.MustCompile(`after the faults: (.*)$|without a cause: (.*) \(N\)$`)
	v4Stream     = regexp.MustCompile(`^([^\s:]+/[^:]+): |^NODE sees bucket (\S+)`)
	v4Damage     = regexp.MustCompile(`^NODE's replica of (.+?) (?:is|was) damaged in (.*)$`)
	v4Exit       = regexp.MustCompile(`^A server (?:panicked|hung at its stop.*|was ended by (signal \d+).*|` +
		`exited (?:by itself )?with (code \d+))(?:: (".*"))?(?: in (.*))?$`)
)

func v4ExitIdentity(cause string) *Identity {
	m := v4Exit.FindStringSubmatch(cause)
	if m == nil {
		return nil
	}
	said, _ := strconv.Unquote(m[3]) // "" if the server said nothing
	return &Identity{Facts: strings.ReplaceAll(m[1]+m[2], " ", "-"), Quote: said, Object: m[4]}
}

// v4Phrases maps the ID of a fact to a regular expression for the sentences that stated it.
type v4Phrases map[string]string

// v4Facts returns the facts that text states, as in [Identity.Facts].
func v4Facts(phrases v4Phrases, text string) string {
	var ids []string
	for id, phrase := range phrases {
		if regexp.MustCompile(phrase).MatchString(text) {
			ids = append(ids, id)
		}
	}
	return joinFacts(ids...)
}

var v4RaftFacts = v4Phrases{
	"meta-group": `^in the meta group`, "stream-group": `^in the group of a stream`,
	"consumer-group": `^in the group of a consumer`, "on-disk": `, NODE ends with`,
}

var v4StallFacts = v4Phrases{
	"node-not-ready": `nodes are ready`, "node-silent": `^NODE does not answer`,
	"node-not-placeable": `cannot place streams`, "bucket-missing": `a node sees`, "bucket-not-ready": `sees bucket`,
	"meta-member-missing": `but its group has`, "meta-leaderless": `has no meta leader`,
	"meta-leaders-differ": `follows the meta leader`, "gateway-missing": `has no gateway connection`,
	"leaf-link-missing": `leaf links to`, "replica-missing": `a replica is missing`,
	"replica-left-over": `is left over`, "leaderless": `elect no leader`, "leaders-differ": `agree on (a|the) leader`,
	"replica-lags": `does not catch up with`, "lacks-last": `lacks the last messages`, "lacks-old": `lacks old messages`,
	"lacks-middle": `lacks messages in the middle`, "lacks-bytes": `lacks bytes`, "other-messages": `has other messages`,
}

// v4ModelFacts has the facts of each rule of the model that could be broken in several ways.
var v4ModelFacts = map[string]v4Phrases{
	"acked-missing": {"delete-missed": `to delete it`, "on-replica": `has a replica that lacks`,
		"came-back": `later had it again`, "acked": `which it had acknowledged`, "stored": `which it had stored`,
		"on-disk": `has a replica on \S+ that lacks`, "too-few": `messages that nothing removed`,
		"ttl-never": `with the TTL never`, "ttl": `with the TTL [^n]`},
	"acked-redelivered":   {"held-back": `holding the message back`},
	"batch-not-atomic":    {"apart": `apart from the others`},
	"batch-not-committed": {"count-differs": `of which the client had sent`},
	"condition-ignored": {"last-sequence": `expected the last sequence`, "last-id": `another last message id`,
		"absent-sequence": `which its subject did not have`, "newer-on-subject": `and its subject was at`,
		"newer-on-wildcard": `its wildcard filter was at`, "room-again": `has room for it again`},
	"consumer-diverged": {"replica-count": `nodes, but`, "config": `disagree on the configuration`,
		"last-delivery": `disagree on the last delivery`, "ack-pending": `disagree on the unacknowledged`,
		"ack-floor": `disagree on the ack floor`, "redelivered": `disagree on the redelivered`},
	"consumer-miscounted": {"pending-low": `num_pending of \d+, but at least`,
		"pending-high": `num_pending of \d+, but at most`, "ack-pending-high": `has a num_ack_pending`,
		"redelivered-high": `has a num_redelivered`},
	"consumer-rewound": {"sequence-twice": `twice, for the stream's`, "delivered-back": `says that it has delivered`,
		"floor-back": `awaits no ack`},
	"consumer-skipped": {"unacked-done": `is done with sequence`, "never-delivered": `never delivered`,
		"no-attempt": `delivered 0 times`, "later-removed": `A later message may have been removed`,
		"outlived-expiry": `has outlived its expiry`},
	"consumer-stalled": {"no-info": `does not describe itself`, "no-delivery": `delivers nothing more`,
		"no-redelivery": `does not deliver their messages again`},
	"content-changed": {"payload": `changed the payload`, "subject": `under the subject`,
		"timestamp": `two different timestamps`},
	"copy-differs":      {"other-message": `has another message there`, "unselected": `against its filter`},
	"copy-skipped":      {"of-origin": `of its origin`, "of-source": `of a source`},
	"counter-sum-wrong": {"wrong-value": `has the value`, "no-value": `has no value`},
	"delivered-too-soon": {"ack-wait": `before its wait for the ack`, "paused": `while it was paused`,
		"max-ack-pending": `beyond its max_ack_pending`},
	"never-sent": {"unsent": `that no client sent\.`, "sent-elsewhere": `that no client sent to it`},
	"not-removed": {"before-creation": `from before its creation`, "counted": `counts a message that was gone`,
		"came-back": `later had it again`, "on-leader": `\] still had sequence`,
		"on-replica": `has a replica that still had`, "room-again": `has room for it again`,
		"ttl-never": `with the TTL never`, "ttl": `with the TTL [^n]`, "gone": `\d after it was gone`,
		"copying": `\d after copying`, "purge": `\d after a purge\.`, "purge-keep": `\d after a purge with keep`,
		"deletion": `\d after its deletion`, "expiry": `\d after its expiry`, "rollup": `\d after a roll-up`,
		"acks": `\d after the acks`, "max_msgs": `\d after max_msgs\.`, "max_bytes": `\d after max_bytes`,
		"max_msgs_per_subject": `\d after max_msgs_per_subject`},
	"not-selected": {"outside-filter": `outside its filters`, "headers-only": `keep to headers_only`},
	"over-limit": {"max_msgs": `its max_msgs is`, "max_bytes": `its max_bytes is`,
		"max_msgs_per_subject": `its max_msgs_per_subject is`},
	"republish-differs":    {"wrong-subject": `republished a message of`, "twice": `republished sequence`},
	"schedule-fired-twice": {"twice": ` 2 times\.`, "after-crash": `A node crashed right after`},
	"schedule-misfired": {"wrong-target": `no stored schedule asked for`, "early": `before its time`,
		"ended": `had ended it`},
	"schedule-never-fired": {"overdue": `still has the schedule`, "dropped": `lost the schedule`},
	"sequence-gap":         {"used-up": `used up sequence`, "far-ahead": `far more than was published`},
	"sequence-order":       {"below-first": `and its first_seq is`, "overtaken": `that was sent after it had stored`},
	"sequence-reused": {"not-the-acked": `than the one that it acknowledged`, "two-reads": `two different messages`,
		"two-acks": `acknowledged two messages`, "last-back": `went back to the last sequence`},
	"stored-twice":     {"one-publish": `stored one publish twice`, "one-id": `stored one message id`},
	"stream-came-back": {"deleted": `although it was deleted`, "refused": `its creation was refused`},
	"stream-stalled": {"no-leader": `has no leader that answers`, "no-reads": `gives no message`,
		"no-writes": `takes no message`},
	"wrong-duplicate": {"other-id": `which has another id`, "after-window": `long after its duplicate window`},
	"wrong-refusal": {"allowed-request": `that it allows`, "publish": `refused a publish`, "purge": `denied a purge`,
		"deletion": `denied a deletion`},
	"wrong-state": {"deleted-twice": `lists a deleted sequence twice`, "deleted-count": `deleted ones from sequence`,
		"message-count": `messages, and holds from`, "byte-count": `bytes, and holds from`,
		"subject-count": `messages of the subject`},
	"wrongly-accepted": {"invalid-json": `accepted invalid JSON`, "fixed-setting": `a setting that is fixed`,
		"denied-request": `that it must deny`, "purge": `accepted a purge`, "deletion": `accepted a deletion`,
		"forbidden-publish": `its configuration forbids`},
}
