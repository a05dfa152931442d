package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file detects a stream that has stopped listening on one of its subjects. The stream's configurations over time
// come from package ledger, which derives them from the history. The ledger also knows the unstable periods, in which
// no response is required: each fault or restart, and the recovery from it.

// CodeDeafSubject means that a stream does not respond to publishes on one of its subjects.
const CodeDeafSubject = "subject-not-served"

// ProbePatience is how long a subject's probes must keep failing, with no fault active, to count as
// a violation.
const ProbePatience = time.Duration(semantics.ProbePatience)

const promiseSubjects = "NATS (JetStream documentation, streams): a stream takes the messages of all its subjects."

// Subjects checks that a stream responds to publishes on each of its configured subjects. A probe
// is a publish that expects a different stream name, so the stream rejects it and stores nothing,
// but the rejection shows that the stream is listening.
//
// The result is inconclusive if some configured subject has no successful final probe, for example
// because the stream has no_ack.
type Subjects struct {
	Target string `json:"target"` // the stream
}

// Name implements Checker.
func (Subjects) Name() string { return "subjects" }

func (c Subjects) judge(h *history.History) (judgement, error) {
	stream := ledger.New(h).Streams[c.Target]
	// Equal times mean that the stream was described only once.
	if stream == nil || stream.Final.At == stream.Initial.At || stream.Final.Status == history.StreamSilence {
		return judgement{}, inconclusive(CodeUnanswered, "No node described %s at the end.", c.Target)
	}
	unserved := newViolation(CodeDeafSubject, promiseSubjects,
		"{subject|subjects} of %s took no publish for more than %v without a fault",
		c.Target, ProbePatience)
	probes := map[string][]*history.Op{}
	answered := []string{}
	for op := range operations(h, c.Target, history.Probe) {
		subject := op.Key
		probes[subject] = append(probes[subject], op)
	}
	for _, probed := range sortedKeys(probes) {
		if first, last := unansweredProbes(stream, probes[probed]); first != nil {
			unserved.add(atOps(first, last), "%s: %s for %.0f s", probed, last.Err, seconds(last.Invoke-first.Invoke))
		}
		if last := probes[probed][len(probes[probed])-1]; last.Outcome == history.OK {
			answered = append(answered, probed)
		}
	}
	config := stream.Configs.Latest()
	j := judgement{figures: []Figure{count("subjects", len(config.Subjects))}, violations: []*violation{unserved},
		passReason: fmt.Sprintf("%s answered a publish to each configured subject (%d).", c.Target, len(config.Subjects))}
	for _, filter := range config.Subjects {
		if !slices.ContainsFunc(answered, func(probed string) bool { return history.Matches(filter, probed) }) {
			j.whyInconclusive = inconclusive(CodeNotPromised,
				"Whether %s takes a publish to %s: it has no_ack, or the test clients may not publish there.", c.Target, filter)
		}
	}
	return j, nil
}

// unansweredProbes returns the first and last probe of a series that went unanswered for longer than
// [ProbePatience], or nils if there is none. A series is broken by any other outcome, by an
// unstable period, or by a configuration in which the stream need not respond.
func unansweredProbes(s *ledger.Stream, probes []*history.Op) (first, last *history.Op) {
	for _, op := range probes {
		during := semantics.Between(op.Invoke, op.Complete)
		serves := s.Configs.Always(during, func(c *semantics.StreamConfig) bool { return !c.NoAck && c.ListensOn(op.Key) })
		unanswered := op.Err == "no-responders" || op.Err == "timeout"
		switch {
		case !unanswered || !serves || s.Unstable(during):
			first = nil
		case first == nil || s.Unstable(semantics.Between(first.Invoke, op.Invoke)):
			first = op
		case op.Invoke-first.Invoke > int64(ProbePatience):
			return first, op
		}
	}
	return nil, nil
}

// corruptions returns the checker's self-test: a way to falsify a good history, and the failure that must then result.
func (c Subjects) corruptions() []Corruption {
	return []Corruption{{Name: "silence-subject", Verdict: Fail, Code: CodeDeafSubject, Needs: "a probe after the faults",
		Apply: c.timeOutProbes}}
}

// timeOutProbes appends two timed-out probes of one subject, further apart than [ProbePatience].
func (c Subjects) timeOutProbes(h *history.History, rng *rand.Rand) string {
	s := ledger.New(h).Streams[c.Target]
	i := pick(rng, h.Ops, func(op *history.Op) bool {
		return acked(op, c.Target, history.Probe) && op.Invoke >= s.Final.At && !s.Unstable(semantics.Since(op.Invoke))
	})
	if i < 0 { // no probe suits, so the self-test does not apply
		return ""
	}
	op := h.Ops[i]
	timeOut(&op)
	for range 2 {
		op.Invoke, op.Complete = op.Invoke+2*int64(ProbePatience), op.Complete+2*int64(ProbePatience)
		addOp(h, op)
	}
	return "let the probes of " + op.Key + " time out"
}
