package app

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/await"
)

// This file runs the 'verify' commands after the drivers have stopped. A command typically queries
// the application's database and prints one row per effect. The unique request values in its output
// are recorded, and a checker compares them with the requests that the application accepted.
//
// Drivers are the load generators that sent those requests, each with a unique value. A request is accepted if the
// application answered it with success. For example, if the requests a, b and c were accepted and the command prints
// a, a and c, then a was applied twice and b was lost.

// Values of [Verify.Expect].
const (
	ExpectOnce        = "once"
	ExpectAtLeastOnce = "at-least-once"
	ExpectExitZero    = "exit-0"
)

const (
	verifyInterval = 2 * time.Second
	verifyTimeout  = time.Minute     // for one execution of a command
	maxBacklogTime = 5 * time.Minute // total wait while new effects keep appearing
	// redeliveryTimeout is the wait for the first effect of the messages that were redelivered early.
	redeliveryTimeout = 20 * time.Second
	// Shell exit codes for a command that could not be started.
	notExecutable, notFound = 126, 127
)

// Verify is a user's command that inspects the application's effects at the end of a run.
type Verify struct {
	Name   string `json:"name"`
	Run    string `json:"run"`
	In     string `json:"in,omitempty"`     // a Compose service; "" for the host
	Of     string `json:"of,omitempty"`     // the driver whose values it prints; "" for all
	Expect string `json:"expect,omitempty"` // "" means ExpectOnce if requests have values, else ExpectExitZero
}

// requests returns the unique values of the requests that v covers, each mapped to whether the
// application accepted the request.
func (v Verify) requests(h *history.History) map[string]bool {
	accepted := map[string]bool{}
	if v.Expect == ExpectExitZero {
		return accepted
	}
	for i := range h.Ops {
		op := &h.Ops[i]
		// Requests are recorded by the harness's drivers (TargetDriven), or printed by a program (appTarget).
		isRequest := op.Kind == history.Call && (op.Target == history.TargetDriven || op.Target == appTarget)
		ofItsDriver := v.Of == "" || v.Of == op.Client
		if isRequest && ofItsDriver && op.Value != "" {
			accepted[op.Value] = accepted[op.Value] || op.Outcome == history.OK
		}
	}
	return accepted
}

func (v Verify) claim(h *history.History) reports.Claim {
	c, text := check.Application{Aspect: check.AppEffects, Of: v.Name, Driver: v.Of}, "succeeds"
	switch {
	case v.Expect == ExpectAtLeastOnce:
		c.Expect, text = ExpectAtLeastOnce, "finds each accepted request"
	case v.Expect == ExpectOnce || len(v.requests(h)) > 0:
		c.Expect, text = ExpectOnce, "finds each accepted request exactly once"
	}
	return engine.Claim("app-effects", fmt.Sprintf("The command '%s' %s.", v.Name, text), c)
}

// verifyResult is the result of one execution of a verify command.
type verifyResult struct {
	outcome        history.Outcome // Unknown if the command could not give a usable answer
	why            string
	startedAt      int64             // on the recorder's clock
	rows           map[string]uint64 // request value -> number of rows
	missing        int               // accepted requests without a row
	stdout, stderr outputBuffer
}

// verify stops the drivers, and records what each command finds.
func (g *Runner) verify(ctx context.Context) error {
	g.drivers.stop()
	rec := g.env.Recorder
	for _, v := range g.Verify {
		result := g.verifyUntilSettled(ctx, v, v.requests(snapshot(rec)))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for _, value := range slices.Sorted(maps.Keys(result.rows)) {
			rec.Traffic(history.Traffic{Kind: history.AppEffect, Subject: v.Name, Values: []string{value},
				Count: result.rows[value]})
		}
		rec.Traffic(history.Traffic{Kind: history.AppVerified, Subject: v.Name, Since: result.startedAt,
			Outcome: result.outcome, Text: result.why})
		output := append(result.stdout.text, result.stderr.text...)
		err := os.WriteFile(filepath.Join(g.env.LogDir, logName(v.Name)), output, 0o644)
		if err != nil {
			return fmt.Errorf("save the output of %s: %w", v.Name, err)
		}
	}
	return nil
}

// verifyUntilSettled reruns the command, because the application may still be working off a
// backlog. It stops when the command succeeds and finds every accepted request while the application
// is not working on a request, when the outcome is unknown, or when no new effect has appeared within
// the recovery limit and an early redelivery has not helped. If effects still appear after maxBacklogTime, the outcome
// is unknown. accepted is the result of [Verify.requests].
func (g *Runner) verifyUntilSettled(ctx context.Context, v Verify, accepted map[string]bool) (result verifyResult) {
	timeout, _ := parseLimit(g.Checks.Recovery)
	began, lastProgress, mostFound := time.Now(), time.Now(), 0
	// The last resort before an effect counts as missing. It returns until when to wait for the result.
	redeliver := sync.OnceValue(func() time.Time {
		if !g.redeliver(ctx, g.tap.Unsettled(g.env.Recorder.Now())) {
			return time.Time{}
		}
		return time.Now().Add(redeliveryTimeout + g.handlingTime)
	})
	for await.Sleep(ctx, verifyInterval) {
		result = g.verifyOnce(ctx, v, accepted)
		if len(result.rows) > mostFound {
			lastProgress, mostFound = time.Now(), len(result.rows)
		}
		complete := result.outcome == history.OK && result.missing == 0 &&
			!workedOnRequestSince(snapshot(g.env.Recorder), result.startedAt)
		stalled := time.Since(lastProgress) >= timeout
		if stalled && result.outcome == history.OK && result.missing > 0 {
			stalled = time.Now().After(redeliver())
		}
		switch {
		case result.outcome == history.Unknown, complete, stalled:
			return result
		case lastProgress.Sub(began) > maxBacklogTime:
			result.outcome, result.why = history.Unknown, "the application is still behind with its work; lower the rate"
			return result
		}
	}
	return result
}

// workedOnRequestSince reports whether, at or after the given time, the application received or acked
// a stream message that carries a driver's request. The effect of such a message may be missing from
// the output of a command that started at that time.
func workedOnRequestSince(h *history.History, since int64) bool {
	type message struct {
		stream string
		seq    uint64
	}
	carriesRequest := map[message]bool{}
	for _, x := range h.Traffic {
		m := message{x.Stream, x.Seq}
		if x.Kind == history.AppDeliver && x.Stream != "" && len(x.Values) > 0 {
			carriesRequest[m] = true
		}
		isWork := x.Kind == history.AppDeliver || x.Kind == history.AppAck
		if isWork && x.At >= since && carriesRequest[m] {
			return true
		}
	}
	return false
}

// runVerifyCommand executes the command once, and returns its outcome and output.
func (g *Runner) runVerifyCommand(ctx context.Context, v Verify) verifyResult {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	result := verifyResult{outcome: history.Unknown, startedAt: g.env.Recorder.Now()}
	code, err := g.execute(ctx, v.In, v.Run, &result.stdout, &result.stderr)
	result.why = fmt.Sprintf("exit status %d: %s", code,
		cmp.Or(result.stderr.lastLine(), result.stdout.lastLine(), "no output"))
	switch {
	case ctx.Err() != nil:
		result.why = fmt.Sprintf("it still ran after %v", verifyTimeout)
	case err != nil:
		result.why = shorten(err.Error())
	case result.stdout.truncated:
		result.why = fmt.Sprintf("it printed more than %d MiB", maxLog>>20)
	case code == 0:
		result.outcome, result.why = history.OK, ""
	case code != notExecutable && code != notFound:
		result.outcome = history.Failed
	}
	return result
}

// verifyOnce executes the command once and counts the rows in its output.
func (g *Runner) verifyOnce(ctx context.Context, v Verify, accepted map[string]bool) verifyResult {
	result := g.runVerifyCommand(ctx, v)
	// A value that repeats within a line may be one row or two, so the counts may hide a duplicate effect.
	var mayHideDuplicate, hasDuplicate bool
	result.rows, mayHideDuplicate = countRows(result.stdout.text, g.drivers.values.FindAll, accepted)
	for value, isAccepted := range accepted {
		if isAccepted && result.rows[value] == 0 {
			result.missing++
		}
		hasDuplicate = hasDuplicate || result.rows[value] > 1
	}
	wouldPass := result.outcome == history.OK && result.missing == 0 && !hasDuplicate
	if wouldPass && mayHideDuplicate && v.Expect != ExpectAtLeastOnce {
		result.outcome, result.why = history.Unknown, "a value is twice on one line, which may be one row or two; "+
			"print one column, and each row on a line of its own"
	}
	return result
}
