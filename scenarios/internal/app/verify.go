package app

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/await"
)

// Values of [Verify.Expect].
const (
	Once        = "once"
	AtLeastOnce = "at-least-once"
	ExitZero    = "exit-0"
)

const (
	verifyEvery  = 2 * time.Second
	verifyWithin = time.Minute     // for one run of a command
	backlogFor   = 5 * time.Minute // while effects keep arriving
	// Exit codes of a shell for a command that it cannot start.
	notExecutable, notFound = 126, 127
)

// Verify is a user's command that looks at the effects when the work is done.
type Verify struct {
	Name   string `json:"name"`
	Run    string `json:"run"`
	In     string `json:"in,omitempty"`     // a service; "" for this machine
	Of     string `json:"of,omitempty"`     // the driver whose values it prints; "" for all
	Expect string `json:"expect,omitempty"` // "" is Once if requests have values, or else ExitZero
}

// requests returns the unique values that v is about, and whether each was accepted.
func (v Verify) requests(h *history.History) map[string]bool {
	accepted := map[string]bool{}
	if v.Expect == ExitZero {
		return accepted
	}
	for i := range h.Ops {
		op := &h.Ops[i]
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
	case v.Expect == AtLeastOnce:
		c.Expect, text = AtLeastOnce, "finds each accepted request"
	case v.Expect == Once || len(v.requests(h)) > 0:
		c.Expect, text = Once, "finds each accepted request exactly once"
	}
	return engine.Claim("app-effects", fmt.Sprintf("The command '%s' %s.", v.Name, text), c)
}

// look is the result of one run of a command.
type look struct {
	outcome        history.Outcome
	why            string
	printed        map[string]uint64
	missing        int
	stdout, stderr captured
}

// verify stops the drivers, and records what each command finds.
func (g *Guest) verify(ctx context.Context) error {
	g.drivers.stop()
	rec := g.env.Recorder
	for _, v := range g.Verify {
		l := g.lookUntilSettled(ctx, v, v.requests(snapshot(rec)))
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for _, value := range slices.Sorted(maps.Keys(l.printed)) {
			rec.Traffic(history.Traffic{Kind: history.AppEffect, Subject: v.Name, Values: []string{value},
				Count: l.printed[value]})
		}
		rec.Traffic(history.Traffic{Kind: history.AppVerified, Subject: v.Name, Outcome: l.outcome, Text: l.why})
		err := os.WriteFile(filepath.Join(g.env.LogDir, logName(v.Name)), append(l.stdout.text, l.stderr.text...), 0o644)
		if err != nil {
			return fmt.Errorf("keep the output of %s: %w", v.Name, err)
		}
	}
	return nil
}

// lookUntilSettled repeats a command until it finds all, or until the application has had its time to
// recover without adding an effect.
func (g *Guest) lookUntilSettled(ctx context.Context, v Verify, requests map[string]bool) (l look) {
	patience, _ := allowed(g.Checks.Recovery)
	began, progress, most := time.Now(), time.Now(), 0
	for await.Sleep(ctx, verifyEvery) {
		l = g.look(ctx, v, requests)
		if len(l.printed) > most {
			progress, most = time.Now(), len(l.printed)
		}
		switch {
		case l.outcome == history.Unknown, l.outcome == history.OK && l.missing == 0, time.Since(progress) >= patience:
			return l
		case progress.Sub(began) > backlogFor:
			l.outcome, l.why = history.Unknown, "the application is still behind with its work; lower the rate"
			return l
		}
	}
	return l
}

func (g *Guest) look(ctx context.Context, v Verify, requests map[string]bool) look {
	ctx, cancel := context.WithTimeout(ctx, verifyWithin)
	defer cancel()
	l := look{outcome: history.Unknown}
	code, err := g.execute(ctx, v.In, v.Run, &l.stdout, &l.stderr)
	l.why = fmt.Sprintf("exit status %d: %s", code, cmp.Or(l.stderr.lastLine(), l.stdout.lastLine(), "no output"))
	switch {
	case ctx.Err() != nil:
		l.why = fmt.Sprintf("it still ran after %v", verifyWithin)
	case err != nil:
		l.why = shorten(err.Error())
	case l.stdout.cut:
		l.why = fmt.Sprintf("it printed more than %d MiB", maxLog>>20)
	case code == 0:
		l.outcome, l.why = history.OK, ""
	case code != notExecutable && code != notFound:
		l.outcome = history.Failed
	}
	var unclear bool
	l.printed, unclear = countRows(l.stdout.text, g.drivers.values.Each, requests)
	for value, accepted := range requests {
		if accepted && l.printed[value] == 0 {
			l.missing++
		}
		unclear = unclear && l.printed[value] <= 1 // a certain repeat counts for more
	}
	if unclear && l.outcome == history.OK && l.missing == 0 && v.Expect != AtLeastOnce {
		l.outcome, l.why = history.Unknown, "a value is twice on one line, which may be one row or two; print one "+
			"column, and each row on a line of its own"
	}
	return l
}
