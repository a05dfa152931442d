package script

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// Refused describes the requests that a run has turned away, and the script does not expect that. Without them the
// script may miss its bug. The run must have taken all steps.
func (s Script) Refused(h *history.History) (lines []string) {
	problems, sent := make([]string, len(s.Steps)), make([]bool, len(s.Steps))
	for i := range h.Ops {
		op := &h.Ops[i]
		at := int(op.Prev) - 1 //nolint:gosec // the number of a step
		if op.Kind != history.Sent || at < 0 || at >= len(s.Steps) || op.Complete == 0 {
			continue
		}
		if sent[at] = true; problems[at] == "" || s.Steps[at].Reads() { // of a repeated read the last answer counts
			problems[at] = s.Steps[at].problemOf(op)
		}
	}
	denials := history.Refusals(h)
	for i, step := range s.Steps {
		if awaited := step.Do == Request && !step.Async; awaited && !sent[i] && step.Got == "" {
			problems[i] = unsent[step.Call().API]
		}
		if step.Line > 0 && step.Subject != "" && !step.Wants() {
			problems[i] = cmp.Or(denialOf(step.Subject, denials), problems[i])
		}
		if problems[i] != "" && !step.mayFail() {
			step.Got, step.Expect = "", nil
			lines = append(lines, fmt.Sprintf("%s, %s: %s", step.Place(i+1), s.Describe(step), problems[i]))
		}
	}
	return lines
}

// denialOf finds a missing permission. The server tells of it apart from any answer, and only names the subject.
func denialOf(subject string, all []history.Refusal) string {
	for _, r := range all {
		if strings.Contains(r.Answer, strconv.Quote(subject)) {
			return r.Answer
		}
	}
	return ""
}

// unsent says why a player has left out a call.
var unsent = map[string]string{Ack: "that message was not delivered", Restore: "the stream has no complete backup"}

// problemOf returns why an operation of the step has not done its work, or "".
func (s Step) problemOf(op *history.Op) string {
	r := ReplyTo(op.Key, answersOf(op))
	switch {
	case s.Wants() && !s.acksWith(op): // the answer is judged
	case len(op.Wire.Answers) == 0:
		// The model allows for a request that may have taken effect. An author's later steps do not.
		if op.Outcome == history.Failed || op.Outcome != history.OK && s.Line > 0 {
			return op.Err
		}
	case r.Refused(), r.Code == noMessage && s.Line == 0:
		return r.Problem()
	}
	return ""
}

// acksWith reports whether an operation is one of [Step.Ack].
func (s Step) acksWith(op *history.Op) bool { return s.Ack != "" && ParseDelivery(op.Key).Seq > 0 }

// mayFail is also true of a read whose answer was the bug: a correct server gives another.
func (s Step) mayFail() bool {
	failedBefore := s.refused() || s.Got == NoAnswer || strings.HasPrefix(s.Got, onlyStatus)
	return s.Optional || failedBefore || s.Witness && s.Reads()
}
