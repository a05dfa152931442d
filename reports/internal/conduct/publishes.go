package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file finds messages that were lost because the application did not retry a failed publish.
//
// Giving up is not always a mistake. An HTTP handler may return the error to its caller, and a worker
// may leave its input unacked so that it is redelivered. A loss is proven only if the stream certainly
// lacks the message, the application had time to retry or exited by itself, and nothing suggests that
// it delegated the failure in such a way.

// Publishes finds stream publishes that got no ack and were not retried, and accepted requests whose
// message was never sent.
func (r *Run) Publishes() (rep Report) {
	lost := rep.proof("publish-lost", "Messages lost, because their publish got no ack and was not repeated", fixRepeat)
	uncertain := rep.hint("publish-not-repeated", "Publishes that got no ack and were not repeated", fixRepeat)
	unseen := rep.hint("caller-unseen", "Lost publishes whose caller may have got the error", fixDriveRequests)
	noAck := rep.hint("publish-without-ack", "Publishes to a stream that ask for no ack", fixAskForAck)

	messages := r.messages()
	delegated, overwritten := r.delegations(messages), map[string]int64{}
	for _, m := range messages {
		if inBucket(m.traffic) && m.confirmed() {
			overwritten[m.Subject] = m.At
		}
	}
	repeated, unchecked, callerTold := 0, 0, 0
	for _, m := range messages {
		x := m.last()
		process, newest := r.processOf(x), m.equalMessages.messages[len(m.equalMessages.messages)-1]
		if !x.Reply {
			noAck.addAt(placeOf(x).in(m.stream), "%s", describePublish(x))
		}
		switch gone, where := r.isMissing(m); {
		case confirmed(m.traffic), !x.Reply && !gone:
		case m.confirmed() || overwritten[m.Subject] > x.At || delegated.resent(x),
			m != newest && (m.MsgID == "" || !m.repetitive()):
			repeated++
		case delegated.requests.refused(x):
			callerTold++
		// The process had no time to retry. That is no excuse if it had accepted the request and a
		// grace period followed its end, because an accepted request must survive a crash.
		case process.endedBy != history.ByApplication && !r.hadTime(max(x.At, x.Done), process.end) &&
			(delegated.requests.accepted(x) == nil || !r.hadTime(process.end, r.end)):
			unchecked++
		case !gone:
			uncertain.addAt(placeOf(x).in(m.stream), "%s %s", describePublish(x), where)
		case delegated.excuse(m) != "":
			uncertain.addAt(placeOf(x).in(m.stream), "%s %s %s", describePublish(x), where, delegated.excuse(m))
		case delegated.caller(x) != "":
			unseen.addAt(placeOf(x).in(m.stream), "%s %s Such work comes from %s.", describePublish(x), where,
				delegated.caller(x))
		default:
			lost.addAt(placeOf(x).in(m.stream), "%s It was never sent again. %s%s", describePublish(x), where,
				delegated.requests.acceptanceNote(x))
			if delegated.requests.accepted(x) != nil {
				lost.Fix = fixRepeat + " " + fixOutliveCrash
			}
		}
	}
	if len(delegated.requests.pending) == 0 {
		lost.Fix += " " + fixDriveAsCaller
	}
	r.findUnsent(rep.proof("accepted-not-sent", "Requests that were accepted, although their message was never sent",
		fixAnswerLast), delegated.requests)
	rep.Examined = len(messages)
	rep.Summary = fmt.Sprintf("None of %d messages is proven lost. %d got no ack at first, and were repeated.",
		len(messages), repeated)
	if callerTold > 0 {
		rep.Summary += fmt.Sprintf(" %d failed, and so did their requests.", callerTold)
	}
	if unchecked > 0 {
		rep.Summary += fmt.Sprintf(" %d are not judged: their instance was stopped soon after.", unchecked)
	}
	return rep
}

// repetitive reports whether the content of m is stored so often that an equal message need not be a
// retry of m.
func (m *message) repetitive() bool { return len(m.equalMessages.seqs) > 2 }

// isMissing reports whether m was certainly not stored, and returns a sentence on what is known.
func (r *Run) isMissing(m *message) (bool, string) {
	seqs, refused := m.equalMessages.seqs, !m.equalMessages.mayBeStored
	if m.repetitive() { // other acks explain most of the sequences
		unexplained, _ := slices.BinarySearch(seqs, m.equalMessages.confirmed+1)
		if seqs = seqs[unexplained:]; m.MsgID != "" {
			seqs = m.seqs
		}
		refused = !slices.ContainsFunc(m.attempts, func(x *traffic) bool { return x.Outcome != history.Failed })
	}
	switch stream := r.streams[m.stream]; {
	case len(seqs) > 0:
		return false, fmt.Sprintf("%s has it as #%d, which the application cannot know.", m.stream, seqs[len(seqs)-1])
	case refused, stream != nil && stream.Whole && !r.truncated:
		return true, m.stream + " does not have it."
	}
	return false, "Whether " + m.stream + " stored it is unknown."
}

// delegations holds the evidence that the application may have left a failed publish to someone else.
type delegations struct {
	// reported is the time before each failure that an instance reported. unfinished is when it held a
	// delivery that it did not ack.
	reported, unfinished spansBy
	requests             requests
	stored               map[content]int64 // the last confirmed publish of each value on a subject family
	called               []*traffic        // the [history.AppCalled] records
	// The subject families that are published to only on behalf of a NATS request, a delivery or a
	// driver.
	forRequest, forDelivery, forDriver map[string]bool
}

func (r *Run) delegations(messages []*message) delegations {
	h, answering, working := delegations{reported: spansBy{}, unfinished: spansBy{}}, spansBy{}, spansBy{}
	h.requests, h.stored = r.requests(), map[content]int64{}
	for _, x := range r.of(history.AppPublish) {
		if len(x.Values) > 0 && confirmed(x) {
			h.stored[content{subject: x.Family(), key: x.Values[0]}] = x.At
		}
	}
	for i := range r.history.Ops {
		if op := &r.history.Ops[i]; op.Kind == history.Call && op.Outcome == history.Failed {
			h.reported.add(op.Client, between(op.Invoke-semantics.AppAftermath, op.Invoke))
		}
	}
	for _, x := range r.of(history.AppRespond) {
		answering.add(x.Instance, between(x.Since, x.At))
	}
	for _, d := range r.deliveries {
		if d.answer == nil && r.ackWait(consumerOf(d.traffic)) == 0 {
			continue
		}
		if working.add(d.Instance, d.held()); !d.answeredWith(history.SaidAck) {
			h.unfinished.add(d.Instance, d.held())
		}
	}
	h.reported, h.unfinished = h.reported.merged(), h.unfinished.merged()
	h.forRequest, h.forDelivery = familiesWithin(messages, answering.merged()), familiesWithin(messages, working.merged())
	h.forDriver, h.called = r.drivenFamilies(h.requests, messages), r.of(history.AppCalled)
	return h
}

// familiesWithin returns the subject families in which at least 99% of the confirmed messages were both
// sent and acked within their instance's times.
func familiesWithin(messages []*message, times spansBy) map[string]bool {
	if len(times) == 0 {
		return nil
	}
	var counts groups[string, struct{ inside, all int }]
	for _, m := range messages {
		if !confirmed(m.traffic) {
			continue
		}
		c := counts.at(m.Family())
		if c.all++; times[m.Instance].Have(m.At) && times[m.Instance].Have(m.Done) {
			c.inside++
		}
	}
	families := map[string]bool{}
	for family, c := range counts.all {
		families[family] = 100*c.inside >= 99*c.all
	}
	return families
}

// resent reports whether a later confirmed publish on the subject family carried the request value of
// x, even with different content.
func (h delegations) resent(x *traffic) bool {
	return len(x.Values) > 0 && h.stored[content{subject: x.Family(), key: x.Values[0]}] > x.At
}

// caller names the services that may have been told of the failure of x, or returns "".
func (h delegations) caller(x *traffic) string {
	for _, c := range h.called {
		if c.Instance == x.Instance && c.Subject == x.Family() && x.Reply && len(x.Values) == 0 &&
			!h.forDelivery[c.Subject] {
			return c.Text
		}
	}
	return ""
}

// excuse returns why the application may not have had to retry m, or "".
func (h delegations) excuse(m *message) string {
	switch x := m.last(); {
	case inBucket(x):
		return "The value may have been outdated by then."
	case h.reported[x.Instance].Have(x.At):
		return "The application reported a failure."
	case h.forDriver[x.Family()] && h.requests.failing.Have(x.At) && len(x.Values) == 0 && !h.forDelivery[x.Family()]:
		return "A request to the application failed at that time."
	case h.forRequest[x.Family()] && h.requests.accepted(x) == nil:
		return "It acted on a request, and may have told the requester."
	case h.forDelivery[x.Family()] && h.unfinished[x.Instance].Have(x.At):
		return "It left a delivery unacknowledged, which may have been the cause of this one."
	}
	return ""
}
