package app

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/spelling"
)

const (
	defaultWait = time.Minute // for its first connection, and for its recovery
	watchEvery  = 250 * time.Millisecond
	judgeEvery  = 5 * time.Second
	usualFor    = 4 * time.Second // in which a connected application shows what it does without faults
)

// allowed is the time that the value of a key allows. It is false for a check that is turned off.
func allowed(value string) (time.Duration, bool) {
	d, _ := spelling.ParseDuration(value) // the file was checked
	return cmp.Or(d, defaultWait), value != Unchecked
}

func do(name string, f func(context.Context) error) []engine.Step {
	return []engine.Step{engine.Do(name, func(ctx context.Context, _ *engine.Run) error { return f(ctx) })}
}

// Verification follows all [Guest.Steps]. It stops the drivers, so no gap may be measured across it.
func (g *Guest) Verification() (steps []engine.Step) {
	if len(g.Drive)+len(g.Verify) > 0 {
		steps = do("stop the drivers, and look at the effects", g.verify)
	}
	if g.Compose != nil {
		steps = append(steps, do("find the services that work for others", g.findCalled)...)
	}
	return steps
}

// Steps returns those before the first fault, those for when the cluster has converged after the last
// one, and those before the clients stop. [Patience] must pass between the last two.
func (g *Guest) Steps() (before, watching, after []engine.Step) {
	if limit, ok := allowed(g.Checks.Recovery); ok {
		watching = do("watch the application", g.watchRecovery)
		after = do(fmt.Sprintf("wait up to %v until the application works again", limit),
			func(ctx context.Context) error { return g.awaitRecovery(ctx, limit) })
	}
	limit, ok := allowed(g.Checks.Start)
	name := fmt.Sprintf("wait up to %v until the application is connected", limit)
	if !ok {
		name = "look at the application"
	}
	if g.Compose != nil {
		before = do("start the Compose project", g.startProject)
	}
	if len(g.SetupSteps) > 0 {
		before = append(before, do("set the application up", g.runSetup)...)
	}
	before = append(before, do(name, func(ctx context.Context) error {
		if ok {
			if err := g.awaitConnection(ctx, limit); err != nil {
				return err
			}
		}
		if err := g.awaitWork(ctx, limit); err != nil {
			return err
		}
		g.learn(ctx, usualFor)
		return ctx.Err()
	})...)
	if g.Aim {
		before = append(before, g.weakMoments()...)
	}
	return before, watching, after
}

// until watches the instances until none has a problem, one with a problem has ended for good, or the
// time is over. It returns the first problem.
func (g *Guest) until(ctx context.Context, limit time.Duration, problem func(*instance) string) (why string) {
	deadline := time.Now().Add(limit)
	await.Until(ctx, watchEvery, func() bool {
		hopeless := false
		why = ""
		for _, in := range g.instances {
			ended := in.ended() // before the look, which then shows all that it did
			in.watch.add(in.line.Activity(), time.Now())
			one := problem(in)
			if one != "" && ended != "" {
				one, hopeless = "it has ended ("+ended+"), and was not started again", true
				why = ""
			}
			why = cmp.Or(why, in.about(one))
		}
		return why == "" || hopeless || !time.Now().Before(deadline)
	})
	return why
}

// watchedNote records [Guest.watchRecovery]. Runs of earlier versions lack it.
const watchedNote = "the application must work again"

// watchRecovery begins the time in which the instances must work again.
func (g *Guest) watchRecovery(ctx context.Context) error {
	for _, in := range g.instances {
		in.watchFromNow()
		in.out.forget()
		in.healthy.Store(false)
	}
	g.drivers.forget()
	g.env.Recorder.Event(history.Event{Kind: "note", Name: watchedNote})
	return ctx.Err()
}

func (in *instance) watchFromNow() {
	now := in.line.Activity()
	in.watch = watch{began: now, last: now}
}

func (g *Guest) awaitRecovery(ctx context.Context, limit time.Duration) error {
	rec, deadline := g.env.Recorder, time.Now().Add(limit)
	why := g.until(ctx, limit, (*instance).notWorking)
	var down []string
	for _, in := range g.instances {
		if why != "" && in.notWorking() != "" {
			down = append(down, in.name)
		}
	}
	await.Until(ctx, judgeEvery, func() bool {
		return why != "" || !time.Now().Before(deadline) || g.drivers.failing() == "" && !g.traffic(0).unsettled(rec)
	})
	why = cmp.Or(why, g.drivers.failing())
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if why != "" {
		why = "at the end of the run, " + why + " (checks.app_recovery sets the time to wait; 'any' turns this off)"
	}
	for _, in := range g.some((*instance).isClient) {
		if reports, _ := in.out.failing(); why == "" && !reports && !in.watch.sent.seen() && !in.watch.received.seen() {
			notExamined(rec, "The work of the application: "+in.about("it is connected after the last fault, "+
				"but it reports no operations, and sent and received no message."))
		}
	}
	recordOutcome(rec, appRecovers, why, down...)
	return nil
}

// notWorking tells why the instance does not work again, or returns "". What it reports says more
// than the number of its messages.
func (in *instance) notWorking() string {
	switch {
	case !in.isClient():
		return ""
	case !in.watch.connected:
		return in.watch.absent()
	case in.spec.Health != "" && !in.healthy.Load():
		return "its health URL does not answer 2xx"
	}
	for _, other := range in.guest.instances { // one of them may have taken over the work of all
		if other.spec.Name == in.spec.Name && other.idle() == "" && (other == in || other.watch.received.seen()) {
			return ""
		}
	}
	return in.idle()
}

func (in *instance) idle() string {
	if reports, why := in.out.failing(); reports {
		return why
	}
	return in.watch.lacks(in.usual)
}
