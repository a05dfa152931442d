package check

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file implements Replies, a checker that examines the history of a finished run. Test clients record each request
// as a history.Op whose Value is a unique ID, and each arrival of a request or reply as a history.Delivery. Times are
// nanoseconds since the run began.

// Replies checks core NATS request-reply: every request must receive exactly one reply, and no
// reply may belong to another request.
//
// Core NATS delivers at most once, so missing and duplicate replies count only for requests that
// overlap no fault, node start or node stop, nor the recovery from one. A misdirected reply always
// fails the check. A reply that arrives after its request timed out counts as received.
type Replies struct {
	Target string `json:"target"`                          // the subject, as in Op.Target
	MinOps int    `json:"min_ops,omitempty" sparse:"true"` // fewer checked requests are Inconclusive; 0 means 1
}

// CodeNoAnswer means that a request received no reply although the cluster was undisturbed.
const CodeNoAnswer = "no-answer"

// Delivery kinds that [Replies] reads. The delivery's Key is the request ID.
const (
	KindRequest = "request" // a request that reached a responder
	KindAnswer  = "answer"  // a reply; Value is the request ID in its payload
)

const promiseRequest = "NATS (core documentation, request-reply): a request reaches the subscribers of its subject, " +
	"and their answer those of its reply subject, across routes, gateways, leaf nodes and service imports."

// Reconnection is the time that clients are given to reconnect and resubscribe after the cluster
// has converged.
const Reconnection = time.Duration(semantics.Reconnection)

// Name implements Checker.
func (Replies) Name() string { return "replies" }

func (c Replies) judge(h *history.History) (judgement, error) {
	noReply := newViolation(CodeNoAnswer, promiseRequest,
		"{request|requests} to %s got no answer while no fault was active", c.Target)
	duplicate := newViolation(CodeTooOften, promiseRequest, "{request|requests} to %s got two answers", c.Target)
	misdirected := newViolation(CodeWrongAnswer, promiseReply,
		"{answer|answers} from %s {belongs|belong} to another request", c.Target)
	answers := map[string]int{}   // the number of replies, by request ID
	served := map[string]string{} // describes the responder that got the request, by request ID
	for i := range h.Deliveries {
		switch d := &h.Deliveries[i]; {
		case d.Target != c.Target:
		case d.Kind == KindRequest:
			served[d.Key] = fmt.Sprintf("%s at %s received it and answered", d.Client, orDash(d.Node))
		case d.Kind == KindAnswer && d.Key != d.Value:
			misdirected.add(atTime(d.At), "%s received %q as the answer to %q", d.Client, d.Value, d.Key)
		case d.Kind == KindAnswer:
			answers[d.Key]++
		}
	}
	isUndisturbed := undisturbedFilter(h)
	sent := 0
	unanswered := 0
	for op := range operations(h, c.Target, history.Request) {
		sent++
		requestID := op.Value
		n := answers[requestID]
		if n == 0 {
			unanswered++
		}
		if !isUndisturbed(op) {
			continue
		}
		noReply.total++ // the number of requests that were checked
		switch {
		case n == 0:
			noReply.add(atOps(op), "%s sent %q through %s (%s); %s", op.Client, requestID, orDash(op.Node), orDash(op.Err),
				cmp.Or(served[requestID], "no responder received it"))
		case n > 1:
			duplicate.add(atOps(op), "%q of %s got %d {answer|answers}", requestID, op.Client, n)
		}
	}
	return judgement{
		figures:    []Figure{count("requests", sent), count("judged", noReply.total), count("unanswered", unanswered)},
		violations: []*violation{misdirected, noReply, duplicate},
		whyInconclusive: tooFew(CodeTooFewOps, noReply.total, max(c.MinOps, 1),
			"requests to %s were sent while no fault was active", c.Target),
		passReason: text.Sprintf(
			"{The|All} %d {request|requests} to %s that no fault overlapped got exactly one reply. Of the other %d, %d got "+
				"none.",
			noReply.total, c.Target, sent-noReply.total, unanswered),
	}, nil
}

// undisturbedFilter returns a predicate for the completed operations that overlap no disturbance. A disturbance
// lasts until the cluster has converged again, plus [Reconnection].
func undisturbedFilter(h *history.History) func(op *history.Op) bool {
	// began is when the first operation was sent. A disturbance is ignored if the cluster had converged by then, even if
	// that was less than Reconnection earlier.
	var began int64 = math.MaxInt64
	for i := range h.Ops {
		began = min(began, h.Ops[i].Invoke)
	}
	var spans []Span
	for _, s := range disturbances(h) {
		// The disturbance ends at the next successful wait for convergence. If the run has none, assume a fixed time.
		end := s.To + semantics.AssumedConvergence
		for i := range h.Events {
			if c, ok := h.Events[i].Convergence(); ok && c.OK && h.Events[i].At >= s.To {
				end = h.Events[i].At
				break
			}
		}
		if end > began {
			spans = append(spans, Span{s.From, end + int64(Reconnection)})
		}
	}
	return func(op *history.Op) bool {
		return op.Complete > 0 &&
			!slices.ContainsFunc(spans, func(s Span) bool { return op.Invoke <= s.To && op.Complete >= s.From })
	}
}

// disturbances returns the periods of the faults and of the node starts and stops. A fault that was
// never healed lasts until the end of the run, unless it is instantaneous.
func disturbances(h *history.History) (all []Span) {
	instant := map[string]bool{}
	for i := range h.Events {
		switch e := &h.Events[i]; {
		case e.Kind == "fault" && e.Data["instant"] == true:
			instant[e.Name] = true
		case startsOrStops(e):
			all = append(all, Span{e.At - int64(Reconnection), e.At}) // a stopping node drops its clients first
		}
	}
	for _, f := range history.Faults(h) {
		injectedAt := f.Decided
		switch {
		case f.Noop: // deliberately not injected
		case f.Healed == 0 && !instant[f.Name]: // never seen to be gone
			all = append(all, Span{injectedAt, h.End()})
		default:
			all = append(all, Span{injectedAt, f.Until()})
		}
	}
	return all
}

// startsOrStops reports whether e is the start or the end of a node's process. The two excluded node events change
// nothing in the cluster.
func startsOrStops(e *history.Event) bool {
	return e.Kind == "node" && e.Name != history.NodeWatched && e.Name != history.NodeMayExit
}

// corruptions returns the self-tests, which damage a passing history to show that the checker notices.
func (c Replies) corruptions() []Corruption {
	const needs = "an answer while no fault was active"
	return []Corruption{
		{Name: "drop-answer", Verdict: Fail, Code: CodeNoAnswer, Needs: needs, Apply: dropOneDelivery(c.judged)},
		{Name: "answer-twice", Verdict: Fail, Code: CodeTooOften, Needs: needs, Apply: repeatOneDelivery(c.judged)},
		{Name: "answer-another", Verdict: Fail, Code: CodeWrongAnswer, Needs: needs,
			Apply: editOneDelivery(c.judged, func(d *history.Delivery) { d.Value = neverSent })},
	}
}

// judged returns a predicate for the replies that the checker requires.
func (c Replies) judged(h *history.History) func(d *history.Delivery) bool {
	isUndisturbed := undisturbedFilter(h)
	ids := map[string]bool{}
	for op := range operations(h, c.Target, history.Request) {
		ids[op.Value] = isUndisturbed(op)
	}
	return func(d *history.Delivery) bool { return d.Kind == KindAnswer && ids[d.Key] }
}
