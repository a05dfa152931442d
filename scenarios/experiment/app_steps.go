package experiment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
)

const (
	defaultAppWait = time.Minute // for its first connection, and for its recovery
	unchecked      = "any"       // in the place of such a time
	watchEvery     = 250 * time.Millisecond
	usualFor       = 4 * time.Second // in which a connected application shows what it does without faults
)

// appWait is the time that the value of a key allows. It is false for a check that is turned off.
func appWait(value string) (time.Duration, bool) {
	d, _ := time.ParseDuration(value) // the file was checked
	return cmp.Or(d, defaultAppWait), value != unchecked
}

// Steps make the first fault wait for the application. So does the end, after the rest that follows
// the last fault.
func (a *application) Steps() (before, watching, after []engine.Step) {
	do := func(name string, f func(context.Context, *workload.Env) error) []engine.Step {
		return []engine.Step{engine.Do(name, func(ctx context.Context, r *engine.Run) error { return f(ctx, r.Env) })}
	}
	if limit, ok := appWait(a.checks.AppRecovery); ok {
		watching = do("watch the application", a.watchRecovery)
		after = do(fmt.Sprintf("wait up to %v until the application works again", limit),
			func(ctx context.Context, e *workload.Env) error { return a.awaitRecovery(ctx, e, limit) })
	}
	limit, ok := appWait(a.checks.AppStart)
	name := fmt.Sprintf("wait up to %v until the application is connected", limit)
	if !ok {
		name = "look at the application"
	}
	return do(name, func(ctx context.Context, e *workload.Env) error {
		w := &watch{}
		if ok {
			if err := a.awaitConnection(ctx, e, w, limit); err != nil {
				return err
			}
		}
		a.learn(ctx, e, w, usualFor)
		return ctx.Err()
	}), watching, after
}

// until polls the nodes until problem returns "", the application has ended for good, or the time is
// over. It returns the last problem.
func (a *application) until(
	ctx context.Context, e *workload.Env, w *watch, limit time.Duration, problem func() string,
) (why string) {
	deadline := time.Now().Add(limit)
	await.Until(ctx, watchEvery, func() bool {
		ended := a.ended() // before the poll, which then shows all that it did
		w.poll(ctx, e.Cluster)
		if why = problem(); why != "" && ended != "" {
			why = "it has ended (" + ended + "), and was not started again"
		}
		return why == "" || ended != "" || !time.Now().Before(deadline)
	})
	return why
}

// awaitConnection ends the run if the application does not connect: faults would not test it.
func (a *application) awaitConnection(ctx context.Context, e *workload.Env, w *watch, limit time.Duration) error {
	why := a.until(ctx, e, w, limit, func() string {
		if w.connected {
			return ""
		}
		return fmt.Sprintf("after %v, %s", limit, w.absent())
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if why == "" {
		recordOutcome(e.Recorder, appConnects, "")
		return nil
	}
	why = "it did not connect: " + why + ". It must use NATS_URL; see logs/application.log " +
		"(checks.app_start sets the time to wait; 'any' turns this off)"
	recordOutcome(e.Recorder, appConnects, why)
	notExamined(e.Recorder, "The application under faults: it did not connect, so no fault was injected.")
	return engine.ClusterFailed(errors.New("the application did not connect"))
}

// learn watches what the application does without faults.
func (a *application) learn(ctx context.Context, e *workload.Env, w *watch, d time.Duration) {
	a.until(ctx, e, w, d, func() string { return "the time is not over" })
	a.usual = w.activity
	if how := a.ended(); how != "" {
		notExamined(e.Recorder, "The application under faults: it ended by itself ("+how+") before the first fault. "+
			"Let it run until it is stopped, or set 'restart: always'.")
	}
}

// watchRecovery begins the time in which the application must work again.
func (a *application) watchRecovery(ctx context.Context, e *workload.Env) error {
	a.after = watchFromNow(ctx, e.Cluster)
	a.out.forget()
	a.healthy.Store(false)
	return ctx.Err()
}

func (a *application) awaitRecovery(ctx context.Context, e *workload.Env, limit time.Duration) error {
	why := a.until(ctx, e, a.after, limit, a.notWorking)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	reports, _ := a.out.failing()
	switch {
	case why != "":
		why = "after the last fault, " + why + " (checks.app_recovery sets the time to wait; 'any' turns this off)"
	case reports:
	case a.after.sent.seen() || a.after.received.seen():
		notExamined(e.Recorder, "The results of the application's operations: it reports none. "+
			"The nodes show that it exchanges messages after the last fault.")
	default:
		notExamined(e.Recorder, "The work of the application: it is connected after the last fault, "+
			"but it reports no operations, and sent and received no message.")
	}
	recordOutcome(e.Recorder, appRecovers, why)
	return nil
}

// notWorking tells why the application does not work again, or returns "". What it reports says more
// than the number of its messages.
func (a *application) notWorking() string {
	reports, why := a.out.failing()
	switch {
	case !a.after.connected:
		return a.after.absent()
	case a.Health != "" && !a.healthy.Load():
		return "its health URL does not answer 2xx"
	case reports:
		return why
	}
	return a.after.lacks(a.usual)
}
