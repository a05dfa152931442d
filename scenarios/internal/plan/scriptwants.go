package plan

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// This file runs the client steps of a script, and compares their answers with what the script wants. A step states
// that in one of two ways. Its Want is a one-line summary of the answer (a gist) such as "stored as 3". Its Expect
// instead tests single fields or the error. script.Answers are the raw responses, and a script.Reply is their parsed
// form.
//
// Each comparison is recorded in the history as a measurement, an event with named values (figures). After the run, the
// claims at the end of this file turn the measurements into verdicts. Only reads are retried, because repeating any
// other request could change the result.
//
// A step is missed if it did not happen as written (scriptmissed.go). From then on, a wrong answer no longer fails the
// run, because it may be a consequence of the missed step.

// A read with a [script.Step.Want] is retried, because a source or a new leader may take seconds to catch up.
const wantTimeout, retryInterval = 20 * time.Second, 500 * time.Millisecond

// Keys in the measurement of a [script.Step.Want] or a [script.Intact] step.
const figureGot, figureWant = "the answer", "the wanted one"

// Names in the measurement of a [script.Step.Expect].
const (
	expectPrefix     = "the step in " // followed by the step's position
	figureConclusive = "ok"           // false if a missed step may explain the wrong answer
)

// The IDs of the claims about [script.Step.Want] and [script.Step.Expect].
const claimAnswers, claimFields = "wanted-answers", "as-wanted"

// IsWantClaim reports whether the claim with the given ID is about the answers that a script wants.
func IsWantClaim(claim string) bool { return claim == claimAnswers || claim == claimFields }

// wantMeasurement returns the name of the measurement for a step with a Want, or for an Intact step.
func wantMeasurement(s script.Step) string { return "[" + cmp.Or(s.Subject, "stream "+s.Stream) + "]" }

// runClientStep has a client perform s, the n-th step counted from 1, and checks its answer.
func (sr *scriptRun) runClientStep(ctx context.Context, n int, s script.Step) {
	beganAt := sr.r.Rec.Now()
	switch {
	case !s.IsReadOnly() || s.Async: // an async read is not retried either, because the script does not wait for it
		sr.clients.Play(ctx, n, s, func(answers script.Answers) {
			sr.checkAnswer(ctx, n, beganAt, answers, sr.replyTo(ctx, n, answers))
		})
	case s.Expect != nil:
		sr.readUntilSettled(ctx, n, beganAt, s)
	default:
		sr.readUntilWanted(ctx, n, beganAt, s)
	}
}

// readUntilWanted retries the n-th step, a read, until its answer is s.Want or wantTimeout has passed. A read without a
// Want is sent once.
func (sr *scriptRun) readUntilWanted(ctx context.Context, n int, beganAt int64, s script.Step) {
	var last script.Answers
	await.Until(ctx, retryInterval, func() bool {
		sentAfter := time.Duration(sr.r.Rec.Now() - beganAt)
		sr.clients.Play(ctx, n, s, func(answers script.Answers) { last = answers })
		return s.Want == "" || last.Gist() == s.Want || sentAfter >= wantTimeout
	})
	sr.checkAnswer(ctx, n, beganAt, last, last.To(s))
}

// readUntilSettled retries the n-th step, a read, until its expectation holds or its time is up.
func (sr *scriptRun) readUntilSettled(ctx context.Context, n int, beganAt int64, s script.Step) {
	elapsed := func() time.Duration { return time.Duration(sr.r.Rec.Now() - beganAt) }
	baseTimeout := cmp.Or(time.Duration(s.Timeout), script.AnswerWithin)
	if s.Do == script.Received {
		sr.clients.AwaitDeliveries(ctx, n, s)
	}
	for {
		var answers script.Answers
		sentAfter := elapsed()
		// Shorten the timeout, so that a request that is dropped in an election leaves time for another attempt.
		s.Timeout = faults.Duration(s.Expect.Timeout(baseTimeout, sentAfter))
		sr.clients.Play(ctx, n, s, func(got script.Answers) { answers = got })
		answeredAfter := elapsed()
		reply := sr.replyTo(ctx, n, answers).WithElapsed(answeredAfter)
		if ctx.Err() != nil || s.Expect.Settled(reply, sentAfter) {
			if s.Do == script.Received { // what a disconnected subscriber has received says nothing about the server
				sr.recordMiss(n, sr.clients.CheckSubscribers(n, s))
			}
			sr.checkAnswer(ctx, n, beganAt, answers, reply)
			return
		}
		await.Sleep(ctx, s.Expect.Pause(elapsed()))
	}
}

// replyTo parses the answers to the n-th step. If the step expects any error, and got one that a leader election can
// also cause, replyTo sets Lasting to whether the error outlasts an election. Otherwise any request just after a
// leader's failure would meet the expectation.
func (sr *scriptRun) replyTo(ctx context.Context, n int, answers script.Answers) script.Reply {
	s := sr.step(n)
	reply := answers.To(s)
	if s.Expect == nil || !s.Expect.MayBeElection(reply) || sr.wasMissed(n) {
		return reply
	}
	recipient := sr.clients.RecipientOf(s) // the stream, consumer or meta leader that had to answer
	if s.IsReadOnly() || s.Async {
		// Do not wait out an election. A read is retried anyway, and while an async step waited, later steps would
		// change the cluster's state.
		reply.Lasting = recipient.Absent(reply)
	} else {
		reply.Lasting = recipient.ErrorLasts(ctx, reply)
	}
	return reply
}

// checkAnswer records whether the n-th step got its wanted answer. It records nothing for a missed step, and does not
// count a wrong answer as a failure if any step was missed. beganAt is the step's start on the history's clock.
func (sr *scriptRun) checkAnswer(ctx context.Context, n int, beganAt int64, answers script.Answers,
	reply script.Reply) {
	s := sr.step(n)
	if ctx.Err() != nil || sr.wasMissed(n) {
		return // there is no answer to compare
	}
	if s.Expect != nil {
		sr.checkExpectation(n, beganAt, reply)
		return
	}
	if s.Want == "" {
		return
	}
	got := answers.Gist()
	if got != s.Want && sr.anyMissed() {
		return // without this step's measurement, the claim is inconclusive
	}
	sr.r.Measure(wantMeasurement(s), "", map[string]any{figureStep: n, figureGot: got, figureWant: s.Want})
}

// checkExpectation is checkAnswer for a step with an Expect. If the reply cannot be compared with the expectation, the
// step counts as missed.
func (sr *scriptRun) checkExpectation(n int, beganAt int64, r script.Reply) {
	s := sr.step(n)
	difference, err := s.Expect.Compare(r)
	if err != nil {
		sr.recordMiss(n, err)
		return
	}
	inconclusive := difference != "" && sr.anyMissed()
	if inconclusive {
		difference += ", but that may follow from a step that did not happen as written"
	}
	failed := difference != "" && !inconclusive
	figures := map[string]any{figureStep: n, check.FigureFailed: failed, figureConclusive: !inconclusive}
	if difference != "" {
		figures[figureSymptom] = s.Expect.Symptom(r)
	}
	// The step may have run out of time. Record when it waited, so that the checker can tell whether a stall of the
	// machine explains a failure.
	if r.Error == script.NoAnswer || s.Expect.Within > 0 {
		figures[check.FigureWaits] = [][2]int64{{beganAt, sr.r.Rec.Now()}}
	}
	sr.r.Measure(expectPrefix+s.Position(n), difference, figures)
}

// checkIntact runs the n-th step, a [script.Intact], which requires that no node has resynced its replica of the
// stream. If it finds no resync but some node's status is unavailable or truncated, it records nothing, so that the
// claim cannot pass.
func (sr *scriptRun) checkIntact(ctx context.Context, n int, s script.Step) {
	const none = "no healing" // the output calls a resync a healing
	prefix := fmt.Sprintf("stream %s/%s: ", cmp.Or(s.Account, sr.r.Env.Account()), s.Stream)
	ctx, cancel := context.WithTimeout(ctx, wantTimeout)
	defer cancel()
	var resyncs []string
	complete := true
	for _, node := range sr.r.Env.Nodes() {
		var status health.Status
		if url := node.Endpoints().Status; url != "" && observe.GetJSON(ctx, url, &status) != nil {
			complete = false
		}
		// Healed counts the replicas that the node has resynced since it started, but describes only the first few.
		count, descriptions := status.Replicas.Healed.Count, status.Replicas.Healed.First
		if count != len(descriptions) {
			complete = false
		}
		for _, line := range descriptions {
			if how, ok := strings.CutPrefix(line, prefix); ok {
				resyncs = append(resyncs, fmt.Sprintf("a healing on %s, which %s", node.ID(), how))
			}
		}
	}
	if complete || len(resyncs) > 0 {
		sr.r.Measure(wantMeasurement(s), "",
			map[string]any{figureStep: n, figureGot: cmp.Or(strings.Join(resyncs, "; "), none), figureWant: none})
	}
}

// WantedAnswerClaims returns the claim about [script.Step.Want] and [script.Intact], if the script has such steps.
func WantedAnswerClaims(id string, sc script.Script) []reports.Claim {
	// The claim fails if the two figures differ, and is inconclusive with fewer than Min measurements.
	c := check.Measured{Same: [][2]string{{figureGot, figureWant}}}
	for _, s := range sc.Steps {
		if s.Want != "" || s.Do == script.Intact {
			c.Names = append(c.Names, wantMeasurement(s))
			c.Min++
		}
	}
	if c.Min == 0 {
		return nil
	}
	return []reports.Claim{engine.Claim(id, "Every read in the script gets the expected response.", c)}
}

// expectationClaims returns the claim about [script.Step.Expect], if the script has such steps.
func expectationClaims(sc script.Script) []reports.Claim {
	// A violation of Bounds fails the claim. A violation of Needs, or fewer than Min measurements, makes it
	// inconclusive.
	c := check.Measured{Names: []string{expectPrefix}, Needs: []check.Bound{check.Exactly(figureConclusive, 1)},
		Bounds: []check.Bound{check.Exactly(check.FigureFailed, 0)}}
	for _, s := range sc.Steps {
		if s.Expect != nil {
			c.Min++
		}
	}
	if c.Min == 0 {
		return nil
	}
	return []reports.Claim{engine.Claim(claimFields, "Every step in the script gets the expected response.", c)}
}
