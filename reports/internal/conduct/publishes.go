package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Publishes finds messages for streams that got no ack, and that the application did not repeat.
func (r *Run) Publishes() (rep Report) {
	lost := rep.proof("publish-lost", "Messages lost, because their publish got no ack and was not repeated", fixRepeat)
	unsure := rep.hint("publish-not-repeated", "Publishes that got no ack and were not repeated", fixRepeat)
	unseen := rep.hint("caller-unseen", "Lost publishes whose caller may have got the error", fixDriveRequests)
	blind := rep.hint("publish-without-ack", "Publishes to a stream that ask for no ack", fixAskForAck)

	messages := r.messages()
	handed, overwritten := r.handovers(messages), map[string]int64{}
	for _, m := range messages {
		if inBucket(m.traffic) && m.confirmed() {
			overwritten[m.Subject] = m.At
		}
	}
	repeated, open, told := 0, 0, 0
	for _, m := range messages {
		x := m.last()
		life, newest := r.lifeOf(x), m.twins.messages[len(m.twins.messages)-1]
		if !x.Reply {
			blind.addAt(placeOf(x).in(m.stream), "%s", published(x))
		}
		switch gone, where := r.missing(m); {
		case confirmed(m.traffic), !x.Reply && !gone:
		case m.confirmed() || overwritten[m.Subject] > x.At || handed.resent(x),
			m != newest && (m.MsgID == "" || !m.habitual()):
			repeated++
		case handed.requests.refused(x):
			told++
		case life.endedBy != history.ByApplication && !r.hadTime(max(x.At, x.Done), life.end) &&
			(handed.requests.accepted(x) == nil || !r.hadTime(life.end, r.end)):
			open++
		case !gone:
			unsure.addAt(placeOf(x).in(m.stream), "%s %s", published(x), where)
		case handed.over(m) != "":
			unsure.addAt(placeOf(x).in(m.stream), "%s %s %s", published(x), where, handed.over(m))
		case handed.caller(x) != "":
			unseen.addAt(placeOf(x).in(m.stream), "%s %s Such work comes from %s.", published(x), where, handed.caller(x))
		default:
			lost.addAt(placeOf(x).in(m.stream), "%s It was never sent again. %s%s", published(x), where,
				handed.requests.tell(x))
			if handed.requests.accepted(x) != nil {
				lost.Fix = fixRepeat + " " + fixOutliveCrash
			}
		}
	}
	if len(handed.requests.pending) == 0 {
		lost.Fix += " " + fixDriveAsCaller
	}
	r.unsent(rep.proof("accepted-not-sent", "Requests that were accepted, although their message was never sent",
		fixAnswerLast), handed.requests)
	rep.Examined = len(messages)
	rep.Summary = fmt.Sprintf("None of %d messages is proven lost. %d got no ack at first, and were repeated.",
		len(messages), repeated)
	if told > 0 {
		rep.Summary += fmt.Sprintf(" %d failed, and so did their requests.", told)
	}
	if open > 0 {
		rep.Summary += fmt.Sprintf(" %d are not judged: their instance was stopped soon after.", open)
	}
	return rep
}

// habitual reports whether the content is stored so often that an equal message is no retry of m.
func (m *message) habitual() bool { return len(m.twins.seqs) > 2 }

// missing reports whether m is certainly not stored, and says what is known.
func (r *Run) missing(m *message) (bool, string) {
	seqs, refused := m.twins.seqs, !m.twins.unrefused
	if m.habitual() { // other acks explain most of the sequences
		unexplained, _ := slices.BinarySearch(seqs, m.twins.confirmed+1)
		if seqs = seqs[unexplained:]; m.MsgID != "" {
			seqs = m.seqs
		}
		refused = !slices.ContainsFunc(m.attempts, func(x *traffic) bool { return x.Outcome != history.Failed })
	}
	switch stream := r.streams[m.stream]; {
	case len(seqs) > 0:
		return false, fmt.Sprintf("%s has it as #%d, which the application cannot know.", m.stream, seqs[len(seqs)-1])
	case refused, stream != nil && stream.Whole && !r.full:
		return true, m.stream + " does not have it."
	}
	return false, "Whether " + m.stream + " stored it is unknown."
}

// handovers are the times in which an application may have left a failure to somebody else.
type handovers struct {
	reported, unfinished spansBy
	requests             requests
	stored               map[content]int64 // when a unique value was last acknowledged on a subject
	called               []*traffic        // of the kind [history.AppCalled]
	// The families of subjects that it publishes to only on behalf of a request, a delivery, or a driver.
	forRequest, forDelivery, forDriver map[string]bool
}

func (r *Run) handovers(messages []*message) handovers {
	h, answering, working := handovers{reported: spansBy{}, unfinished: spansBy{}}, spansBy{}, spansBy{}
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
	for _, w := range r.work {
		if w.answer == nil && r.ackWait(consumerOf(w.traffic)) == 0 {
			continue
		}
		if working.add(w.Instance, w.held()); !w.said(history.SaidAck) {
			h.unfinished.add(w.Instance, w.held())
		}
	}
	h.reported, h.unfinished = h.reported.merged(), h.unfinished.merged()
	h.forRequest, h.forDelivery = within(messages, answering.merged()), within(messages, working.merged())
	h.forDriver, h.called = r.driven(h.requests, messages), r.of(history.AppCalled)
	return h
}

// within returns the families whose acks the application waits for in these times, and nearly only then.
func within(messages []*message, times spansBy) map[string]bool {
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

// resent reports whether a later message carried the value of x, whatever else it said.
func (h handovers) resent(x *traffic) bool {
	return len(x.Values) > 0 && h.stored[content{subject: x.Family(), key: x.Values[0]}] > x.At
}

// caller names the services that may have been told of the failure of x, or returns "".
func (h handovers) caller(x *traffic) string {
	for _, c := range h.called {
		if c.Instance == x.Instance && c.Subject == x.Family() && x.Reply && len(x.Values) == 0 &&
			!h.forDelivery[c.Subject] {
			return c.Text
		}
	}
	return ""
}

// over says why the application need not have repeated m, or returns "".
func (h handovers) over(m *message) string {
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
