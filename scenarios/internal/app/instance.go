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
	"github.com/unibus/unibus/sut/await"
)

const (
	restartAfter = time.Second      // between an exit and the next start
	stopGrace    = 10 * time.Second // from SIGTERM to SIGKILL
	healthEvery  = 500 * time.Millisecond
	healthWait   = 2 * time.Second
	bySignal     = 128 // and above: exit codes, as shells report them
)

// instance is one process of an application, through all its restarts.
type instance struct {
	guest  *Guest
	spec   Spec
	name   string
	number int // from 1

	line     *tap.Instance // nil for a driver
	log      *os.File
	out      *output
	healthy  atomic.Bool // the health URL has answered 2xx
	usual    activity    // before the first fault
	watch    watch
	aside    bool        // see [instance.isClient]
	finished atomic.Bool // its last life ended by itself, and without an error
	killed   atomic.Bool // by some fault

	starts, failures int
	excused          bool          // an exit was
	failure          history.Event // the first one

	mu      sync.Mutex
	process process            // nil between two lives
	endLife context.CancelFunc // stops it
	held    int                // faults that keep it down
	end     string             // how it ended, if it is not started again
}

func (in *instance) nodes() []tap.Node {
	return tap.Nodes(in.guest.env.In(workload.Scope{At: in.spec.From}).Nodes())
}

// ended tells how the instance ended for good, or returns "".
func (in *instance) ended() string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.end
}

func (in *instance) setEnded(how string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.end = how
}

// running returns the process, or nil.
func (in *instance) running() process {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.process
}

func (in *instance) run(ctx context.Context) error {
	defer func() {
		in.out.rec.Event(history.Event{At: in.failure.At, Kind: check.KindMeasured, Name: appTarget,
			Detail: in.failure.Detail,
			Data:   map[string]any{"failures": float64(in.failures), "starts": float64(in.starts)}})
	}()
	c, err := in.command()
	if err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	if c.Health != "" {
		wg.Go(func() { in.poll(ctx, in.guest.host.healthURL(c)) })
	}
	for in.setEnded(""); ctx.Err() == nil; await.Sleep(ctx, restartAfter) {
		how, failed, err := in.live(ctx, c)
		if err != nil {
			in.setEnded(err.Error())
			return err
		}
		if how != "" && !in.restartsAfter(failed) {
			in.setEnded(how)
			<-ctx.Done()
		}
	}
	return nil
}

// restartsAfter applies the policy to an instance that has ended by itself.
func (in *instance) restartsAfter(failure bool) bool {
	usedUp := in.spec.MaxRestarts > 0 && in.failures > in.spec.MaxRestarts
	if in.spec.Restart == "never" || usedUp {
		return false
	}
	return failure || in.spec.Restart == "always"
}

// start returns no process while a fault keeps the instance down.
func (in *instance) start(ctx context.Context, c command, endLife context.CancelFunc) (process, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.held > 0 {
		return nil, nil
	}
	in.out.rec.Traffic(history.Traffic{Kind: history.AppStart, Instance: in.name})
	start := in.guest.host.start
	if in.spec.Service != "" {
		start = in.startService
	}
	p, err := start(context.WithoutCancel(ctx), c, in.out)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", in.name, err)
	}
	in.process, in.endLife, in.starts = p, endLife, in.starts+1
	return p, nil
}

// live is one life of the instance. If it ended by itself, live tells how, and whether with an
// error.
func (in *instance) live(ctx context.Context, c command) (how string, failed bool, err error) {
	ctx, endLife := context.WithCancel(ctx)
	defer endLife()
	p, err := in.start(ctx, c, endLife)
	if p == nil {
		return "", false, err
	}
	select {
	case <-p.exited():
	case <-ctx.Done():
	}
	in.mu.Lock()
	rec, asked := in.out.rec, ctx.Err() != nil
	in.mu.Unlock()
	end := p.stop(in.guest.grace)
	in.out.showEnd()
	if last := in.out.takeLastWords(); end.code != 0 && last != "" && (!asked || end.code < bySignal) {
		end.text += ": " + last
	}
	exit := history.Traffic{At: rec.Now(), Kind: history.AppExit, Instance: in.name, By: history.ByHarness, Text: end.text}
	switch {
	case !asked:
		how, failed, exit.By = end.text, end.code != 0, history.ByApplication
		in.finished.Store(!failed)
	case end.code > 0 && end.code < bySignal && in.spec.Service == "":
		notExamined(rec, "The application's answer to SIGTERM does not count as a failure: "+end.text)
	}
	if end.forced {
		notExamined(rec, fmt.Sprintf("What the application would have printed at its end: it still ran %v after "+
			"SIGTERM, and was killed.", in.guest.grace))
	}
	if failed {
		in.countFailure(&exit)
	}
	rec.Traffic(exit)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.process = nil
	return how, failed, nil
}

// countFailure holds an exit with an error against the application, unless it is a driver's. That may crash
// whenever its requests fail.
func (in *instance) countFailure(exit *history.Traffic) {
	switch at, how := exit.At, exit.Text; {
	case in.line != nil && in.hadItsChance():
		in.failures++
		exit.Outcome = history.Failed
		in.failure.At, in.failure.Detail = cmp.Or(in.failure.At, at), cmp.Or(in.failure.Detail, in.about(how))
	case !in.excused:
		in.excused = true
		notExamined(in.out.rec, fmt.Sprintf("Why %s ended with an error, not as a client under faults: %s.", in.name, how))
	}
}

// hadItsChance is false while the instance may crash for lack of its database, or of a certificate that it trusts.
func (in *instance) hadItsChance() bool {
	did := in.line.Activity()
	if in.guest.Compose != nil {
		lastChance := in.spec.Restart == "never"
		return did.Logins > 0 && (lastChance || in.guest.started.Load())
	}
	return did.Logins > 0 || !did.Distrusts
}

// about names the instance before a text, if there are several.
func (in *instance) about(text string) string {
	if len(in.guest.instances) == 1 || text == "" {
		return text
	}
	return in.name + ": " + text
}

// poll asks the health URL until ctx ends.
func (in *instance) poll(ctx context.Context, url string) {
	client := &http.Client{Timeout: healthWait}
	record := func(ok bool, why string) {
		recordCall(in.out.rec, history.Op{Client: in.name + " health", Target: in.spec.healthTarget(), Key: "GET"}, ok, why)
	}
	for await.Sleep(ctx, healthEvery) {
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
		if record(ok, resp.Status); ok {
			in.healthy.Store(true)
		}
	}
}

func (s Spec) healthTarget() string { return s.Name + " health" }
