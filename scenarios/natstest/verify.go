package natstest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

const (
	defaultPatience = time.Minute
	receivePoll     = 100 * time.Millisecond
	verifyEvery     = time.Second
	quietWithin     = 2 * time.Second
)

// Verify ends all faults, as Heal does, and judges the program and its streams. Stop publishing first.
//
// It fails the test for what the program's traffic proves, with the checkers of 'chaos run': a retry
// that is stored twice, a failed publish that was not repeated, a broken [Rule], a connection that
// never came back. It logs what the traffic only suggests, and what it could not examine.
//
// It reads streams back, and fails if an acknowledged message is lost, changed, or at another sequence
// than its ack says. A work queue or an interest stream must keep what its consumers have not
// acknowledged. A mirror, or a stream with sources, must have what its origins have. No streams means
// all streams and buckets that have acknowledged a publish, and all copies.
//
// While time may still mend a failure, Verify waits for up to [Options.Patience].
func (c *Cluster) Verify(streams ...string) {
	c.t.Helper()
	c.Heal()
	defer c.disarm()
	ctx := c.t.Context()
	var g workload.Group // around the tap
	defer g.Close()
	if err := g.Connect(ctx, c.env, "reader", 1); err != nil {
		c.t.Fatal(err)
	}
	deadline := time.Now().Add(cmp.Or(c.patience, defaultPatience))
	v := c.examine(ctx, g.Members[0], streams)
	for v.mayPass() && time.Now().Before(deadline) && await.Sleep(ctx, verifyEvery) {
		if v = c.examine(ctx, g.Members[0], streams); !v.mayPass() {
			v = c.examine(ctx, g.Members[0], streams) // the program may still work on what has just arrived
		}
	}
	for _, p := range v.problems { // first, so that the output ends with the failures
		if p.warning {
			c.t.Log(p.text)
		}
	}
	for _, p := range v.problems {
		switch {
		case p.warning:
		case p.mayPass && time.Now().Before(deadline):
			c.t.Error(p.text + "\nVerify has not waited for this to pass.")
		default:
			c.t.Error(p.text)
		}
	}
}

// awaitQuiet lets publishes and acks arrive that are on their way.
func (c *Cluster) awaitQuiet(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, quietWithin)
	defer cancel()
	activity := func() (all []tap.Activity) {
		for _, instance := range c.program.instances {
			all = append(all, instance.Activity())
		}
		return all
	}
	for before := activity(); await.Sleep(ctx, receivePoll); {
		now := activity()
		if slices.Equal(now, before) {
			return
		}
		before = now
	}
}

// problem is one thing that Verify says.
type problem struct {
	text    string
	warning bool // it does not fail the test
	mayPass bool // with time
}

// verdict is one look at the program and its streams.
type verdict struct {
	history  *history.History
	problems []problem
}

func (c *Cluster) examine(ctx context.Context, reader *workload.Client, names []string) *verdict {
	c.t.Helper()
	c.awaitQuiet(ctx)
	c.env.Recorder.Traffic(history.Traffic{Kind: history.AppEnd})
	read, err := c.program.tap.ReadBack(ctx, tap.Reader{JS: reader.JS, Messages: reader.Remaining})
	v := &verdict{problems: c.recordHits()}
	if err != nil {
		v.add(problem{text: "cannot verify: " + err.Error(), mayPass: true})
		return v
	}
	v.history = c.history() // last, so that it has the ack of each message that was consumed meanwhile
	judged := c.checkTraffic(v)
	if !c.checkStreams(v, read, names) && !judged {
		v.add(problem{text: "nothing to verify: connect the program to URL, or give it the client of JetStream"})
	}
	return v
}

func (v *verdict) add(p problem) { v.problems = append(v.problems, p) }

func notExamined(format string, args ...any) problem {
	return problem{text: "Not checked: " + fmt.Sprintf(format, args...), warning: true}
}

// failed reports whether the test fails, however long Verify waits.
func (v *verdict) failed() bool {
	return slices.ContainsFunc(v.problems, func(p problem) bool { return !p.warning && !p.mayPass })
}

func (v *verdict) mayPass() bool {
	return !v.failed() && slices.ContainsFunc(v.problems, func(p problem) bool { return p.mayPass })
}

// report adds a checker's result in the words of 'chaos run'. kind tells what a failure counts as.
func (v *verdict) report(claim string, r check.Result, kind problem) {
	if r.Verdict == check.Inconclusive {
		v.add(problem{text: "cannot verify " + claim + ": " + r.Reason, mayPass: true})
		return
	}
	proof := reports.Proof{Faults: history.Faults(v.history),
		Claims: []reports.ClaimResult{{Claim: reports.Claim{ID: claim}, Result: r}}}
	failures, warnings := proof.Failures(), proof.Warnings()
	if kind.warning {
		failures, warnings = nil, append(failures, warnings...)
	}
	for _, d := range failures {
		v.add(problem{text: render.DiagnosisText(d), mayPass: kind.mayPass})
	}
	for _, d := range warnings {
		v.add(problem{text: "WARNING " + render.DiagnosisText(d), warning: true})
	}
}
