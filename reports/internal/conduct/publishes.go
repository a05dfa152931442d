package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file finds messages that were lost because the application did not retry a failed publish.
//
// Giving up is not always a mistake. An HTTP handler may return the error to its caller, and a worker
// may leave its input unacked so that it is redelivered. A loss is proven only if the stream certainly
// lacks the message, the application had time to retry or exited by itself, and nothing suggests that
// it delegated the failure in such a way.
//
// The input is the traffic that a proxy between the application and NATS has recorded. A publish is confirmed if it
// succeeded and no fault dropped the ack. A message is all attempts with one Nats-Msg-Id, or a single publish without
// an ID. An application may also retry with a new ID or none, so messages with the same content (equalMessages) can be
// retries of each other.
//
// A driver is a test client that sends requests to the application, each with a unique value that can be recognized in
// the resulting publishes (traffic.Values). A subject family is a subject with its IDs replaced by "*".

// Publishes finds stream publishes that got no ack and were not retried, and accepted requests whose
// message was never sent.
func (r *Run) Publishes() (rep Report) {
	lost := rep.newFailure("publish-lost",
		"{message|messages} {was|were} lost because the publish got no ack and was not retried", fixRepeat)
	uncertain := rep.newWarning("publish-not-repeated", "{publish|publishes} got no ack and {was|were} not retried",
		fixRepeat)
	callerMayKnow := rep.newWarning("caller-unseen",
		"{publish|publishes} {was|were} lost, but the caller may have received the error", fixDriveRequests)
	noAck := rep.newWarning("publish-without-ack", "{publish|publishes} to a stream did not ask for an ack", fixAskForAck)

	messages := r.messages()
	delegated := r.delegations(messages)
	overwritten := map[string]int64{} // by KV or object subject, the time of the last confirmed write
	for _, m := range messages {
		if isBucketSubject(m.traffic) && m.confirmed() {
			overwritten[m.Subject] = m.At
		}
	}
	retried, unchecked, callerTold := 0, 0, 0
	for _, m := range messages {
		x := m.last()                                                       // the last attempt
		newest := m.equalMessages.messages[len(m.equalMessages.messages)-1] // with the same content as m
		askedForAck := x.Reply
		if !askedForAck {
			noAck.addAt(placeOf(x).withStream(m.stream), "%s", describePublish(x))
		}
		missing, storageNote := r.isMissing(m)
		// A later attempt, a newer write of the key, another publish for the same request, or a later message with the
		// same content makes up for a failure.
		resent := m.confirmed() || overwritten[m.Subject] > x.At || delegated.resent(x)
		sentEqualLater := m != newest && (m.MsgID == "" || !m.repetitive())
		switch {
		// Nothing failed: the first attempt was acked, or the publish asked for no ack and may have been stored.
		case confirmed(m.traffic), !askedForAck && !missing:
		case resent, sentEqualLater:
			retried++
		case delegated.requests.refused(x): // the request that caused the publish failed too
			callerTold++
		case r.hadNoTimeToRetry(x, delegated.requests):
			unchecked++
		case !missing:
			uncertain.addAt(placeOf(x).withStream(m.stream), "%s %s", describePublish(x), storageNote)
		case delegated.whyNoRetryNeeded(m) != "":
			uncertain.addAt(placeOf(x).withStream(m.stream), "%s %s %s", describePublish(x), storageNote,
				delegated.whyNoRetryNeeded(m))
		case delegated.caller(x) != "":
			callerMayKnow.addAt(placeOf(x).withStream(m.stream), "%s %s These publishes are made on behalf of %s.",
				describePublish(x), storageNote, delegated.caller(x))
		default:
			lost.addAt(placeOf(x).withStream(m.stream), "%s It was never sent again. %s%s", describePublish(x), storageNote,
				delegated.requests.acceptanceNote(x))
			if delegated.requests.acceptedRequest(x) != nil {
				lost.Fix = fixRepeat + " " + fixOutliveCrash
			}
		}
	}
	if len(delegated.requests.pending) == 0 {
		lost.Fix += " " + fixDriveAsCaller
	}
	r.findUnsent(rep.newFailure("accepted-not-sent",
		"{request|requests} {was|were} accepted although the message was never sent", fixAnswerLast), delegated.requests)
	rep.Examined = len(messages)
	rep.Summary = fmt.Sprintf("%s published, and none is known to be lost. %s retried after getting no ack.",
		text.Count(len(messages), "{message was|messages were}"), text.Count(retried, "{was|were}"))
	if callerTold > 0 {
		rep.Summary += fmt.Sprintf(" %s.",
			text.Count(callerTold, "failed, and so did the {request that caused it|requests that caused them}"))
	}
	if unchecked > 0 {
		rep.Summary += fmt.Sprintf(" %s not checked, because the instance was stopped before it had time to retry.",
			text.Count(unchecked, "{was|were}"))
	}
	return rep
}

// hadNoTimeToRetry reports whether the process that made the failed publish x was stopped, or the run ended, before the
// process had a grace period: the fault-free time that an application gets to retry.
//
// It returns false if the process exited by itself. It also returns false if the process had accepted the driver's
// request and a grace period followed the end of the process, because an accepted request must survive a crash.
func (r *Run) hadNoTimeToRetry(x *traffic, calls requests) bool {
	process := r.processOf(x)
	if process.endedBy == history.ByApplication || r.hadGracePeriod(max(x.At, x.Done), process.end) {
		return false
	}
	return calls.acceptedRequest(x) == nil || !r.hadGracePeriod(process.end, r.end)
}

// repetitive reports whether the content of m is stored so often that an equal message need not be a
// retry of m.
func (m *message) repetitive() bool { return len(m.equalMessages.seqs) > 2 }

// isMissing reports whether m was certainly not stored, and returns a sentence on what is known.
func (r *Run) isMissing(m *message) (missing bool, note string) {
	seqs := m.equalMessages.seqs // where the stream has a message with this content
	refused := !m.equalMessages.mayBeStored
	if m.repetitive() {
		// Most of these sequences belong to other, confirmed messages with the same content. Keep only the sequences above
		// the highest confirmed one or, if m has an ID, the sequences at which m itself is known to be stored.
		unexplained, _ := slices.BinarySearch(seqs, m.equalMessages.maxConfirmedSeq+1)
		seqs = seqs[unexplained:]
		if m.MsgID != "" {
			seqs = m.seqs
		}
		refused = !slices.ContainsFunc(m.attempts, func(x *traffic) bool { return x.Outcome != history.Failed })
	}
	switch stream := r.streams[m.stream]; {
	case len(seqs) > 0:
		return false, fmt.Sprintf("%s stored it as #%d, but the application cannot know that.", m.stream, seqs[len(seqs)-1])
	case refused, stream != nil && stream.Whole && !r.truncated: // Whole: it removed nothing, and was read in full
		return true, m.stream + " does not have it."
	}
	return false, "Whether " + m.stream + " stored it is unknown."
}

// delegations holds the evidence that the application may have left a failed publish to someone else.
type delegations struct {
	beforeReportedFailure spansByInstance // the time before each failure that an instance reported
	holdingUnacked        spansByInstance // when an instance held a delivery that it did not ack
	requests              requests
	lastAnsweredAt        map[content]int64 // the last confirmed or conflicted publish; see noteAnswered
	callers               []*traffic        // the [history.AppCalled] records
	// The subject families that are published to only on behalf of a NATS request, a delivery or a
	// driver.
	forRequest, forDelivery, forDriver map[string]bool
}

func (r *Run) delegations(messages []*message) delegations {
	evidence := delegations{beforeReportedFailure: spansByInstance{}, holdingUnacked: spansByInstance{}}
	answering := spansByInstance{} // by instance, when it was handling a NATS request
	working := spansByInstance{}   // by instance, when it held a delivery
	evidence.requests = r.requests()
	evidence.lastAnsweredAt = map[content]int64{}
	for _, x := range r.records(history.AppPublish) {
		if confirmed(x) || conflicted(x) {
			evidence.noteAnswered(x)
		}
	}
	for i := range r.history.Ops {
		if op := &r.history.Ops[i]; op.Kind == history.Call && op.Outcome == history.Failed {
			evidence.beforeReportedFailure.add(op.Client, between(op.Invoke-semantics.AppAftermath, op.Invoke))
		}
	}
	for _, x := range r.records(history.AppRespond) {
		answering.add(x.Instance, between(x.Since, x.At))
	}
	for _, d := range r.deliveries {
		if d.answer == nil && r.ackWait(consumerOf(d.traffic)) == 0 { // the consumer may not require acks
			continue
		}
		working.add(d.Instance, d.heldSpan())
		if !d.answeredWith(history.SaidAck) {
			evidence.holdingUnacked.add(d.Instance, d.heldSpan())
		}
	}
	evidence.beforeReportedFailure = evidence.beforeReportedFailure.merged()
	evidence.holdingUnacked = evidence.holdingUnacked.merged()
	evidence.forRequest = familiesWithin(messages, answering.merged())
	evidence.forDelivery = familiesWithin(messages, working.merged())
	evidence.forDriver = r.drivenFamilies(evidence.requests, messages)
	evidence.callers = r.records(history.AppCalled)
	return evidence
}

// familiesWithin returns the subject families in which at least 99% of the confirmed messages were both
// sent and acked within their instance's times.
func familiesWithin(messages []*message, times spansByInstance) map[string]bool {
	if len(times) == 0 {
		return nil
	}
	var counts orderedMap[string, struct{ inside, all int }]
	for _, m := range messages {
		if !confirmed(m.traffic) {
			continue
		}
		c := counts.getOrCreate(m.Family())
		c.all++
		if times[m.Instance].Contain(m.At) && times[m.Instance].Contain(m.Done) {
			c.inside++
		}
	}
	const minPercentInside = 99
	families := map[string]bool{}
	for family, c := range counts.all {
		families[family] = 100*c.inside >= minPercentInside*c.all
	}
	return families
}

// noteAnswered notes the time of x under each key by which a failed publish can find x as its successor.
func (d delegations) noteAnswered(x *traffic) {
	if len(x.Values) > 0 {
		d.lastAnsweredAt[content{subject: x.Family(), key: x.Values[0]}] = x.At
	}
	if x.Conditional {
		d.lastAnsweredAt[content{subject: x.Subject, digest: x.Digest}] = x.At
		d.lastAnsweredAt[content{subject: x.Subject}] = x.At
	}
}

// resent reports whether a later answered publish on the subject family carried the request value of x, even with
// different content. For a conditional x, the same content counts too, because a conflict answers a retry.
func (d delegations) resent(x *traffic) bool {
	return len(x.Values) > 0 && d.lastAnsweredAt[content{subject: x.Family(), key: x.Values[0]}] > x.At ||
		x.Conditional && d.lastAnsweredAt[content{subject: x.Subject, digest: x.Digest}] > x.At
}

// caller names the services that may have been told of the failure of x, or returns "". A record in d.callers says that
// an instance stopped publishing to a subject family while the services in the record's Text were frozen, which
// suggests that it publishes on their behalf.
func (d delegations) caller(x *traffic) string {
	for _, c := range d.callers {
		matches := c.Instance == x.Instance && c.Subject == x.Family()
		if matches && x.Reply && len(x.Values) == 0 && !d.forDelivery[c.Subject] {
			return c.Text
		}
	}
	return ""
}

// whyNoRetryNeeded returns why the application may not have had to retry m, or "".
func (d delegations) whyNoRetryNeeded(m *message) string {
	switch x := m.last(); {
	case isBucketSubject(x):
		return "The value may have been outdated by then."
	// A writer that expects a sequence reads the stream again before it retries, and may then compute another message.
	case x.Conditional && len(x.Values) == 0 && d.lastAnsweredAt[content{subject: x.Subject}] > x.At:
		return "A later publish with an expected sequence may have replaced it."
	case d.beforeReportedFailure[x.Instance].Contain(x.At):
		return "The application reported a failure."
	// Without a request value, only the time can link the publish to a failed request.
	case d.forDriver[x.Family()] && d.requests.failing.Contain(x.At) && len(x.Values) == 0 && !d.forDelivery[x.Family()]:
		return "A request to the application failed at that time."
	case d.forRequest[x.Family()] && d.requests.acceptedRequest(x) == nil:
		return "It was handling a request, and may have returned the error to the requester."
	case d.forDelivery[x.Family()] && d.holdingUnacked[x.Instance].Contain(x.At):
		return "It left a message unacknowledged, whose redelivery may repeat this publish."
	}
	return ""
}
