package app

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// This file supervises one instance of the user's application: it starts the process, restarts it, and decides which
// exits count as failures. An exit that the harness caused never counts.
//
// An instance is a Compose service if spec.Service is set, and otherwise a program on the host. Its NATS traffic passes
// through the tap, a recording proxy. A driver is a program that only sends requests to the application.
//
//	how the process ended       restarted                             counts as a failure
//	stopped by a fault          when the fault ends                   no
//	by itself, with code 0      only with 'restart: always'           no
//	by itself, with an error    unless the restart policy forbids it  usually; see countFailure

const (
	restartDelay     = time.Second      // between an exit and the next start
	defaultStopGrace = 10 * time.Second // from SIGTERM to SIGKILL
	healthInterval   = 500 * time.Millisecond
	healthTimeout    = 2 * time.Second
	signalExitBase   = 128 // shells report death by signal n as exit code 128+n
)

// An instance is one replica of an application, or a driver program. It outlives the individual
// processes, which [instance.run] starts and restarts.
type instance struct {
	runner *Runner
	spec   Spec
	name   string
	number int // 1-based; the value of ${INSTANCE}

	tap           *tap.Instance // nil for drivers and commands, which bypass the tap
	log           *os.File
	out           *output     // parses what the process prints; out.rec records the run's history
	healthy       atomic.Bool // the health URL has answered 2xx
	baseline      activity    // activity before the first fault
	watch         watch       // activity in the current observation period
	nonClient     bool        // found not to use NATS, like a database; see [instance.isClient]
	exitedCleanly atomic.Bool // the last process to exit by itself did so without an error
	killed        atomic.Bool // a fault has sent it SIGKILL at least once

	starts, failures int
	ignoredExitNoted bool          // a failed exit that does not count has been reported
	firstFailure     history.Event // time and description of the first counted failure

	mu            sync.Mutex
	process       process            // nil while no process is running
	stopProcess   context.CancelFunc // makes runOnce stop the current process
	restartBlocks int                // number of active faults that prevent a restart
	finalExitText string             // "" while the instance runs or will be restarted
}

func (in *instance) nodes() []tap.Node {
	return tap.Nodes(in.runner.env.In(workload.Scope{At: in.spec.From}).Nodes())
}

// finalExit describes the instance's exit if it will not be restarted, and otherwise returns "".
func (in *instance) finalExit() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.finalExitText
}

func (in *instance) hasExitedForGood() bool { return in.finalExit() != "" }

func (in *instance) setFinalExit(how string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.finalExitText = how
}

// currentProcess returns the current process, or nil.
func (in *instance) currentProcess() process {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.process
}

// run starts the instance and restarts it according to its policy until ctx is done. On return it
// records the number of starts and failures for the app-exits claim.
func (in *instance) run(ctx context.Context) error {
	defer func() {
		in.out.rec.Event(history.Event{At: in.firstFailure.At, Kind: check.KindMeasured, Name: appTarget,
			Detail: in.firstFailure.Detail,
			Data:   map[string]any{"failures": float64(in.failures), "starts": float64(in.starts)}})
	}()
	c, err := in.command()
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	if c.Health != "" {
		wg.Go(func() { in.pollHealth(ctx, in.runner.host.healthURL(c)) })
	}
	in.setFinalExit("")
	for ; ctx.Err() == nil; await.Sleep(ctx, restartDelay) {
		how, failed, err := in.runOnce(ctx, c)
		if err != nil {
			in.setFinalExit(err.Error())
			return err
		}
		if how != "" && !in.restartsAfter(failed) {
			in.setFinalExit(how)
			<-ctx.Done() // stay down; this also ends the loop
		}
	}
	return nil
}

// restartsAfter reports whether the restart policy restarts a process that exited by itself.
func (in *instance) restartsAfter(failure bool) bool {
	usedUp := in.spec.MaxRestarts > 0 && in.failures > in.spec.MaxRestarts
	if in.spec.Restart == "never" || usedUp {
		return false
	}
	return failure || in.spec.Restart == "always"
}

// start starts a process. It returns nil, nil while a fault keeps the instance down.
func (in *instance) start(ctx context.Context, c command, stopProcess context.CancelFunc) (process, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.restartBlocks > 0 {
		return nil, nil
	}
	in.out.rec.Traffic(history.Traffic{Kind: history.AppStart, Instance: in.name})
	start := in.runner.host.start
	if in.spec.Service != "" {
		start = in.startService
	}
	// Cancelling ctx must not end the process abruptly: runOnce stops it, with a grace period.
	p, err := start(context.WithoutCancel(ctx), c, in.out)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", in.name, err)
	}
	in.process, in.stopProcess = p, stopProcess
	in.starts++
	return p, nil
}

// runOnce starts one process, waits until it exits or is stopped, and records the exit. If the
// process exited by itself, how describes the exit and failed reports whether it was an error. If
// the harness stopped it, or a fault prevented its start, how is "".
func (in *instance) runOnce(ctx context.Context, c command) (how string, failed bool, err error) {
	ctx, stopProcess := context.WithCancel(ctx)
	defer stopProcess()
	p, err := in.start(ctx, c, stopProcess)
	if p == nil {
		return "", false, err
	}
	select {
	case <-p.exited():
	case <-ctx.Done():
	}
	// takeDown kills the process and then cancels ctx, both under mu. Without the lock, that kill
	// could be mistaken for a crash.
	in.mu.Lock()
	stopRequested := ctx.Err() != nil
	in.mu.Unlock()
	how, failed = in.recordExit(p.stop(in.runner.stopGrace), stopRequested)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.process = nil
	return how, failed, nil
}

// recordExit records the end of a process, and returns how and failed as runOnce does. stopRequested reports whether
// the harness ended the process.
func (in *instance) recordExit(end exit, stopRequested bool) (how string, failed bool) {
	rec := in.out.rec
	in.out.showEnd() // puts the last lines of output on the report's timeline
	// The last output usually explains an error, but says nothing about a signal that the harness sent.
	lastOutput := in.out.takeLastWords()
	signalled := end.code >= signalExitBase
	signalledByHarness := stopRequested && signalled
	if end.code != 0 && lastOutput != "" && !signalledByHarness {
		end.text += ": " + lastOutput
	}
	entry := history.Traffic{At: rec.Now(), Kind: history.AppExit, Instance: in.name, By: history.ByHarness,
		Text: end.text}
	switch {
	case !stopRequested:
		how, failed = end.text, end.code != 0
		entry.By = history.ByApplication
		in.exitedCleanly.Store(!failed)
	case end.code > 0 && !signalled && in.spec.Service == "": // an error code in answer to SIGTERM
		notExamined(rec, "Whether the application shuts down cleanly: an error exit after SIGTERM does not count as a "+
			"failure. It ended with: "+end.text)
	}
	if end.neededKill { // notExamined makes the report list the sentence as not checked
		notExamined(rec, fmt.Sprintf("What the application would have printed at shutdown: it was still running %v "+
			"after SIGTERM, and was killed.", in.runner.stopGrace))
	}
	if failed {
		in.countFailure(&entry)
	}
	rec.Traffic(entry)
	return how, failed
}

// countFailure counts a failed exit against the application. It does not count the exit of a driver
// program, which may crash whenever its requests fail, or an exit that [instance.crashIsFailure]
// rejects. The first such exit is noted in the report instead.
func (in *instance) countFailure(exit *history.Traffic) {
	isDriver := in.tap == nil
	switch at, how := exit.At, exit.Text; {
	case !isDriver && in.crashIsFailure():
		in.failures++
		exit.Outcome = history.Failed
		in.firstFailure.At = cmp.Or(in.firstFailure.At, at)
		in.firstFailure.Detail = cmp.Or(in.firstFailure.Detail, in.withName(how))
	case !in.ignoredExitNoted:
		in.ignoredExitNoted = true
		notExamined(in.out.rec, fmt.Sprintf("Why %s exited with an error: it was not a NATS client under faults at "+
			"that time, so the exit does not count as a failure. It ended with: %s.", in.name, how))
	}
}

// crashIsFailure reports whether a crash now is the application's fault. In a Compose project, an
// instance may crash while its database is starting, so a crash counts only once the instance has
// logged in to NATS, and either the faults have begun or it will not be restarted. Elsewhere a
// crash counts unless a TLS handshake failed and the instance never logged in.
func (in *instance) crashIsFailure() bool {
	seen := in.tap.Activity()
	if in.runner.Compose != nil {
		lastChance := in.spec.Restart == "never"
		return seen.Logins > 0 && (lastChance || in.runner.faultsBegun.Load())
	}
	return seen.Logins > 0 || !seen.TLSFailed
}

// withName prefixes non-empty text with the instance's name if the run has several instances.
func (in *instance) withName(text string) string {
	if len(in.runner.instances) == 1 || text == "" {
		return text
	}
	return in.name + ": " + text
}

// pollHealth requests the health URL periodically until ctx is done, and records each result.
func (in *instance) pollHealth(ctx context.Context, url string) {
	client := &http.Client{Timeout: healthTimeout}
	record := func(ok bool, why string) {
		recordCall(in.out.rec, history.Op{Client: in.name + " health", Target: in.spec.healthTarget(), Key: "GET"}, ok, why)
	}
	for await.Sleep(ctx, healthInterval) {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			record(false, "the URL is not valid")
			return
		}
		resp, err := client.Do(req)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			record(false, workload.Shorten(err.Error()))
			continue
		}
		_ = resp.Body.Close()
		ok := resp.StatusCode/100 == 2
		record(ok, resp.Status)
		if ok {
			in.healthy.Store(true)
		}
	}
}

func (s Spec) healthTarget() string { return s.Name + " health" }
