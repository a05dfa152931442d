package script

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file decides which steps of a script did not happen as written. We call such a step missed.
//
// A missed step proves nothing about the server. A publish that was never sent gets no ack, which must neither fail
// 'want: {seq: 2}' nor satisfy 'want: {error: true}'. Later steps depend on earlier steps, so their answers cannot fail
// the run either. The run is inconclusive instead.
//
// The history has the evidence for each step. A request is an operation whose Prev is the step's number. Code that
// cannot carry out a step for a reason that no operation shows, such as a fault that never took effect, adds a
// [MissEvent].
//
// A written step comes from a user's experiment file, and may have a want: the answer that it must get. A recorded step
// comes from an earlier run. Its answers are compared with a model of JetStream's rules.

// dataMissedStep is the key of the step's number in the data of a [MissEvent].
const dataMissedStep = "missed_step"

// Values of [history.Op.Err] for a request that was sent. Any other error means that the client refused to send it.
const (
	opTimeout      = "timeout"
	opNoResponders = "no-responders"
	opDisconnected = "disconnected"
)

// MissEvent returns a history event that records that the n-th step, counted from 1, did not happen as written.
func MissEvent(n int, why error) history.Event {
	return history.Event{Kind: "note", Name: "a step did not happen as written", Detail: why.Error(),
		Data: map[string]any{dataMissedStep: float64(n)}}
}

// step returns the n-th step, counted from 1.
func (s Script) step(n int) Step { return s.Steps[n-1] }

// MissedSteps describes each step that has been missed so far, except for the steps that the script allows to fail.
func (s Script) MissedSteps(h *history.History) []string {
	problems := s.missReasons(h, func(n int) bool { return !s.step(n).mayFail() })
	denials := history.Refusals(h)
	for i, step := range s.Steps {
		if denial := step.denialIn(denials); denial != "" {
			problems[i+1] = denial
		}
	}
	var lines []string
	for _, n := range slices.Sorted(maps.Keys(problems)) {
		step := s.step(n)
		step.Got, step.Expect = "", nil // describe the request without its recorded or wanted answer
		lines = append(lines, fmt.Sprintf("%s, %s: %s", step.Position(n), s.Describe(step), problems[n]))
	}
	return lines
}

// WasMissed reports whether the n-th step was missed, in which case it has no answer to compare with its want.
func (s Script) WasMissed(h *history.History, n int) bool {
	isThisRequiredStep := func(other int) bool { return other == n && !s.step(n).mayFail() }
	return len(s.missReasons(h, isThisRequiredStep)) > 0
}

// UnsentSteps returns the positions ([Step.Position]) of the optional written steps that the client never sent. Such
// steps do not make a run inconclusive, but the report must not suggest that they were tested.
func (s Script) UnsentSteps(h *history.History) (places []string) {
	for i := range h.Ops {
		op := &h.Ops[i]
		n := s.numberOf(op)
		if n == 0 {
			continue
		}
		if step := s.step(n); step.Optional && step.IsHandwritten() && neverSent(op) {
			places = append(places, step.Position(n))
		}
	}
	return slices.Compact(places)
}

// missReasons returns why each of the selected steps was missed, keyed by step number.
func (s Script) missReasons(h *history.History, selected func(n int) bool) map[int]string {
	problems := map[int]string{}
	for i := range h.Ops {
		op := &h.Ops[i]
		n := s.numberOf(op)
		if n == 0 || !selected(n) {
			continue
		}
		// For a retried read the last attempt counts. For any other step the first problem does.
		if step := s.step(n); problems[n] == "" || step.IsReadOnly() {
			problems[n] = step.missReason(op)
		}
	}
	for i := range h.Events {
		number, _ := h.Events[i].Data[dataMissedStep].(float64)
		if n := int(number); n > 0 && n <= len(s.Steps) && selected(n) {
			problems[n] = cmp.Or(problems[n], h.Events[i].Detail)
		}
	}
	maps.DeleteFunc(problems, func(_ int, problem string) bool { return problem == "" })
	return problems
}

// numberOf returns the number of the step that a completed request or subscription belongs to, or 0.
func (s Script) numberOf(op *history.Op) int {
	n := int(op.Prev)                                                 //nolint:gosec // the number of a step
	isStep := op.Kind == history.Sent || op.Kind == history.Subscribe // other kinds use Prev differently
	inFlight := op.Complete == 0
	if !isStep || inFlight || n < 1 || n > len(s.Steps) {
		return 0
	}
	return n
}

// neverSent reports whether op failed in the client, before it was sent.
func neverSent(op *history.Op) bool {
	return op.Outcome != history.OK && len(op.Wire.Answers) == 0 &&
		!slices.Contains([]string{opTimeout, opNoResponders, opDisconnected}, op.Err)
}

// missReason returns why op, one of the step's operations, makes the step count as missed, or "" if it does not. An
// error from the server is no reason if the step has a want, because the want decides about that error.
func (s Step) missReason(op *history.Op) string {
	checkedByWant := s.HasWant() && !s.isAutoAck(op)
	checkedByModel := !checkedByWant && !s.IsHandwritten()
	switch {
	case checkedByModel && op.Outcome == history.Unknown:
		return "" // the model allows for a recorded request that may have taken effect
	case neverSent(op):
		return "the client could not send it (" + op.Err + ")"
	case op.Err == opDisconnected && !s.wantsNoAnswer(op):
		return "the connection broke before the answer was complete"
	case checkedByWant:
		return ""
	case len(op.Wire.Answers) == 0:
		return op.Err
	}
	subject := op.Key
	reply := ReplyTo(subject, answersOf(op))
	// Refused does not count "no message". For a recorded step that error is a miss too.
	if reply.Refused() || reply.Code == noMessage && !s.IsHandwritten() {
		return reply.Problem()
	}
	return ""
}

// wantsNoAnswer reports whether the operation got no answer and the step wants just that, as for a request that is
// meant to crash its node.
func (s Step) wantsNoAnswer(op *history.Op) bool {
	if len(op.Wire.Answers) > 0 || s.isAutoAck(op) {
		return false
	}
	// A want is either a one-line summary of the answer (Want), or assertions about its fields (Expect).
	if s.Expect == nil {
		return s.Want == NoAnswer
	}
	subject := op.Key
	difference, err := s.Expect.Compare(ReplyTo(subject, nil))
	return difference == "" && err == nil
}

// denialIn returns the server's permission or subscription-limit error that blocked this written step, or "". The
// server sends these errors asynchronously and not as a reply, so they can be matched at best by subject.
func (s Step) denialIn(all []history.Refusal) string {
	if !s.IsHandwritten() || s.Subject == "" || s.HasWant() || s.mayFail() {
		return ""
	}
	for _, r := range all {
		overLimit := s.Do == Subscribe && strings.Contains(r.Answer, "maximum subscriptions exceeded")
		if overLimit || strings.Contains(r.Answer, strconv.Quote(s.Subject)) {
			return r.Answer
		}
	}
	return ""
}

// isAutoAck reports whether op is an ack sent because of [Step.Ack], as opposed to the step's own request.
// It recognizes an ack by its subject (op.Key), which is the reply subject of a delivery.
func (s Step) isAutoAck(op *history.Op) bool { return s.Ack != "" && ParseDelivery(op.Key).Seq > 0 }

// mayFail reports whether the step is allowed to fail: it is optional, it also failed in the recorded run, or it is a
// read whose recorded answer showed the bug, so that a correct server answers differently.
func (s Step) mayFail() bool {
	// Got summarizes the recorded answer, and begins with onlyStatus if that answer was a status message.
	failedBefore := s.refused() || s.Got == NoAnswer || strings.HasPrefix(s.Got, onlyStatus)
	showedBug := s.Witness
	return s.Optional || failedBefore || showedBug && s.IsReadOnly()
}
