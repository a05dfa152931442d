package check

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file holds the self-tests of [Application], the checker for the user's program. A self-test (a Corruption)
// shows that a checker can fail: it damages a passing history, and the checker must then give the stated verdict
// and code. Its function describes the damage, or returns "" if the history lacks what the test needs.
//
// Most of these tests add the traffic of a fictitious buggy instance (one running copy of the program). The traffic is
// placed at the end of the last fault, early enough for the checker's timeout, PatienceSeconds, to expire before the
// history ends. The added records use neverSent, a name that no workload uses, so that they cannot mix with real ones.
// They are a few nanoseconds apart, since only their order matters. The history's slices are shared, so they are
// clipped or cloned before a change.

// A simulatedBug is an application bug that a self-test simulates.
type simulatedBug struct {
	code     string                                    // the expected failure code
	behavior string                                    // completes the sentence "added an instance that"
	template history.TrafficKind                       // the kind of recorded traffic to start from
	simulate func(x history.Traffic) []history.Traffic // builds the buggy traffic from such a record
}

// corruptions returns the self-test for the one check that c.Aspect selects.
func (c Application) corruptions() []Corruption {
	switch c.Aspect {
	case AppWorks:
		return []Corruption{{Name: "add-finishes-nothing", Verdict: Fail, Code: "finishes-nothing",
			Needs: "a fault with time after it", Apply: c.nakAll}}
	case AppExits:
		return []Corruption{{Name: "add-exits", Verdict: Fail, Code: CodeOutOfBounds,
			Needs: "a limit that a record can exceed", Apply: c.addFailingInstance}}
	case AppEffects:
		if c.Expect == "" { // only the verify command's exit status is checked
			return []Corruption{{Name: "fail-command", Verdict: Fail, Code: "verify-failed", Needs: "a command that ended",
				Apply: c.failCommand}}
		}
		return []Corruption{{Name: "remove-effect", Verdict: Fail, Code: "effect-missing", Needs: "two effects",
			Apply: c.removeEffect}}
	}
	bug := map[Aspect]simulatedBug{
		AppDuplicates: {code: "retry-without-id", behavior: "repeats a publish without an id",
			template: history.AppPublish, simulate: retryWithoutID},
		AppPublishes: {code: "publish-lost", behavior: "ignores a failed publish",
			template: history.AppPublish, simulate: ignoreFailure},
		AppFollows: {code: "acked-without-work", behavior: "acknowledges, and does nothing",
			template: history.AppDeliver, simulate: c.onlyAck},
		AppAckWait: {code: "ack-wait-exceeded", behavior: "works longer than AckWait",
			template: history.AppDeliver, simulate: workSlowly},
		AppReconnects: {code: "never-reconnected", behavior: "does not reconnect",
			template: history.AppConnect, simulate: giveUp},
		AppReads: {code: "stays-silent", behavior: "stops reading at a fault",
			template: history.AppDeliver, simulate: stopReading},
		AppKeepsUp: {code: "slow-consumer", behavior: "is a slow consumer",
			template: history.AppDeliver, simulate: readSlowly},
	}[c.Aspect]
	return []Corruption{{Name: "add-" + bug.code, Verdict: Fail, Code: bug.code,
		Needs: "such traffic, and a fault with time after it",
		Apply: func(h *history.History, rng *rand.Rand) string { return c.addBuggyInstance(h, rng, bug) }}}
}

// addBuggyInstance adds the traffic of an instance that has the given bug.
func (c Application) addBuggyInstance(h *history.History, rng *rand.Rand, bug simulatedBug) string {
	// Start from a random record. If the checker has a rule, such as "each order leads to an invoice", the record must be
	// on a subject that the rule is about.
	i := pick(rng, h.Traffic, func(x **history.Traffic) bool {
		return (*x).Kind == bug.template && (c.Rule == nil || history.Matches(c.Rule.Each, (*x).Subject))
	})
	at := c.lastFaultEnd(h)
	if i < 0 || at == 0 {
		return ""
	}
	x := history.Traffic{At: at, Kind: bug.template, Instance: neverSent, Node: h.Traffic[i].Node,
		Subject: h.Traffic[i].Subject, Digest: h.Traffic[i].Digest, Stream: neverSent, Seq: 1, Reply: true}
	h.Traffic = slices.Clip(h.Traffic)
	for _, added := range bug.simulate(x) {
		h.Traffic = append(h.Traffic, &added)
	}
	return "added an instance that " + bug.behavior
}

// lastFaultEnd returns the time at which the last fault ended. It returns 0 if there was no fault, or
// if the recorded traffic does not continue for PatienceSeconds plus a margin after it.
func (c Application) lastFaultEnd(h *history.History) (at int64) {
	for _, f := range history.Faults(h) {
		at = max(at, f.Until())
	}
	// The usable traffic ends with the run (AppEnd), or when the recording reaches its size limit (AppFull).
	i := slices.IndexFunc(h.Traffic, func(x *history.Traffic) bool {
		return x.Kind == history.AppEnd || x.Kind == history.AppFull
	})
	if i < 0 || h.Traffic[i].At < at+nanos(c.PatienceSeconds+2) {
		return 0
	}
	return at
}

// followUp returns a copy of x that occurs ns nanoseconds later, with the given kind and text.
func followUp(x history.Traffic, ns int64, kind history.TrafficKind, text string) history.Traffic {
	x.At += ns
	x.Kind = kind
	x.Text = text
	return x
}

// consumerRecord turns x into the description of a durable consumer that selects all subjects.
func consumerRecord(x history.Traffic, ackWait int64) history.Traffic {
	x.Kind = history.AppConsumer
	x.State = &history.State{Durable: true, Subjects: []string{">"}, AckWait: ackWait}
	return x
}

// retryWithoutID simulates a publish whose ack is dropped, and a retry that is stored as a
// duplicate.
func retryWithoutID(x history.Traffic) []history.Traffic {
	x.Subject = neverSent
	x.Outcome = history.OK
	x.Done = x.At + 1
	again := followUp(x, 1, x.Kind, "")
	x.Fault = "drop-publish-ack"
	again.Seq = x.Seq + 1
	return []history.Traffic{x, again}
}

// ignoreFailure simulates a publish that fails and is never retried.
func ignoreFailure(x history.Traffic) []history.Traffic {
	x.Subject = neverSent
	x.Outcome = history.Failed
	x.Seq = 0
	return []history.Traffic{x}
}

// onlyAck simulates a delivery that is acked without the effect that the rule requires.
func (c Application) onlyAck(x history.Traffic) []history.Traffic {
	x.Consumer = neverSent
	x.Keys = []history.Key{{By: c.Rule.By, Value: neverSent}}
	return []history.Traffic{x, followUp(x, 1, history.AppAck, history.SaidAck)}
}

// workSlowly simulates a handler that is still running when its message is redelivered.
//
// The ack wait is 1 ns, the redelivery comes after 2 ns, and each delivery is acked after 3 ns.
func workSlowly(x history.Traffic) []history.Traffic {
	x.Consumer = neverSent
	again := followUp(x, 2, x.Kind, "")
	again.Count++
	return []history.Traffic{consumerRecord(x, 1), x, again, followUp(x, 3, history.AppAck, history.SaidAck),
		followUp(again, 3, history.AppAck, history.SaidAck)}
}

// giveUp simulates a connection that the server closes, after which the instance never reconnects.
func giveUp(x history.Traffic) []history.Traffic {
	x.By = history.ByServer
	return []history.Traffic{x, followUp(x, 1, history.AppDisconnect, "")}
}

// stopReading simulates a consumer that receives one message and never the next.
func stopReading(x history.Traffic) []history.Traffic {
	x.Subject = neverSent
	unread := followUp(x, 1, history.AppPublish, "")
	x.Consumer = neverSent
	unread.Seq = x.Seq + 1
	return []history.Traffic{consumerRecord(x, 0), x, unread}
}

func readSlowly(x history.Traffic) []history.Traffic {
	return []history.Traffic{followUp(x, 1, history.AppError, "Slow Consumer")}
}

// nakAll makes the first of the checked instances (c.Of) nak every message, so that it finishes no work.
func (c Application) nakAll(h *history.History, _ *rand.Rand) string {
	instance, _, _ := strings.Cut(c.Of, " ")
	x := history.Traffic{At: c.lastFaultEnd(h), Kind: history.AppDeliver, Instance: instance, Stream: neverSent,
		Consumer: neverSent}
	if x.At == 0 {
		return ""
	}
	h.Traffic = append(slices.Clip(h.Traffic), new(consumerRecord(x, 1)))
	const naks = 10 // more than package conduct needs to see a pattern
	for ; x.Seq < naks; x.Seq++ {
		h.Traffic = append(h.Traffic, new(x), new(followUp(x, 1, history.AppAck, history.SaidNak)))
	}
	return "added a consumer that naks every message"
}

// addFailingInstance adds an instance that fails once more often than allowed.
func (c Application) addFailingInstance(h *history.History, _ *rand.Rand) string {
	// Skip an allowance that is negative, or so large that exceeding it would more than double the traffic.
	if c.Failures < 0 || c.Failures > len(h.Traffic) {
		return ""
	}
	exit := &history.Traffic{At: h.End(), Kind: history.AppExit, Instance: neverSent, By: history.ByApplication,
		Outcome: history.Failed}
	h.Traffic = slices.Concat(h.Traffic, slices.Repeat([]*history.Traffic{exit}, c.Failures+1))
	return "added an instance that ends too often, and does no work"
}

// failCommand records that the verify command named c.Of has failed.
func (c Application) failCommand(h *history.History, _ *rand.Rand) string {
	h.Traffic = append(slices.Clip(h.Traffic),
		&history.Traffic{At: h.End(), Kind: history.AppVerified, Subject: c.Of, Outcome: history.Failed})
	return "let " + c.Of + " fail"
}

// removeEffect removes the effect of one successful request from the verification command's output.
// It applies only if another effect remains.
func (c Application) removeEffect(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Ops, func(op *history.Op) bool {
		toApplication := op.Target == history.TargetDriven || op.Target == history.TargetReported
		ofDriver := c.Driver == "" || c.Driver == op.Client
		return toApplication && ofDriver && op.Outcome == history.OK && op.Value != ""
	})
	if i < 0 {
		return ""
	}
	printed := func(x *history.Traffic) bool { return x.Kind == history.AppEffect && x.Subject == c.Of }
	rest := slices.DeleteFunc(slices.Clone(h.Traffic), func(x *history.Traffic) bool {
		return printed(x) && slices.Contains(x.Values, h.Ops[i].Value)
	})
	if !slices.ContainsFunc(rest, printed) {
		return ""
	}
	h.Traffic = rest
	return "removed the effect of " + h.Ops[i].Value
}
