package app

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file injects faults into application instances. There are two kinds. A lasting fault cuts
// off, pauses, kills or stops an instance for a given duration. A message fault waits in the tap
// for a matching message, such as a publish or an ack, and acts at that moment; each such message
// is a hit. Both kinds record the same stages in the history as faults on cluster nodes do.
//
// An instance is one replica of the user's application. The tap is the proxy between the instances and the nodes.
//
// The stages of a fault are: absent (the state before), decided (injection begins), in force, healing and healed.

// The lasting faults, as package faults names them. Package tap names the message faults.
const (
	cutApp   = "cut-app"
	killApp  = "kill-app"
	stopApp  = "stop-app"
	pauseApp = "pause-app"
)

const (
	busyHitTimeout   = 15 * time.Second // wait for a hit if matching messages were sent recently
	idleHitTimeout   = 2 * time.Second  // wait for a hit otherwise
	reconnectTimeout = 10 * time.Second // wait for an instance to reconnect after a fault
)

// Strike injects an application fault and returns when it is over. A fault that finds nothing to
// hit is reported as not checked. s.Verb names the fault, and each call needs a distinct s.Label.
func (g *Runner) Strike(ctx context.Context, s engine.StepSpec) error {
	names, err := g.SelectInstances(s.Target.App)
	if err != nil {
		return err
	}
	// A fault on all instances skips those that are not NATS clients. In a Compose project, a kill at a
	// message also skips programs that would not be restarted.
	all := s.Target.App == "" || s.Target.App == string(faults.RoleAll)
	victims := g.instancesWhere(func(in *instance) bool {
		if !slices.Contains(names, in.name) {
			return false
		}
		wouldStayDown := tap.IsCrash(s.Verb) && g.Compose != nil && !in.spec.canRestart()
		return !all || in.isClient() && !wouldStayDown
	})
	if d, _ := faults.Lookup(s.Verb); d.Has(faults.Instant) { // a message fault
		// The default faults end with an outage, which makes the claim about the recording inconclusive.
		if !isDefaultFault(s) && g.tap.IsFull() {
			return fmt.Errorf("%s has no message to hit, because the recording has reached its limit of %d entries; reduce "+
				"the application's message rate", s.Verb, history.MaxTraffic)
		}
		g.injectAtMessage(ctx, s, victims)
		return ctx.Err()
	}
	return await.Each(len(victims), func(i int) error {
		if s.Verb == cutApp && victims[i].isDependency() {
			hold := func(Outage) { await.Sleep(ctx, time.Duration(s.For)) }
			return victims[i].cutOff(ctx, s, g.env.Recorder.Now(), hold)
		}
		victims[i].injectLastingFault(ctx, s)
		return ctx.Err()
	})
}

// hitTimeout returns how long a message fault waits for a matching message.
func hitTimeout(sentRecently bool) time.Duration {
	if sentRecently {
		return busyHitTimeout
	}
	return idleHitTimeout
}

func tapsOf(instances []*instance) (taps []*tap.Instance) {
	for _, in := range instances {
		taps = append(taps, in.tap)
	}
	return taps
}

// injectAtMessage arms a message fault on the victims, and returns when all hits have been handled.
func (g *Runner) injectAtMessage(ctx context.Context, s engine.StepSpec, victims []*instance) {
	taps := tapsOf(victims)
	// For a message fault, For is the time to wait for a hit.
	wait := cmp.Or(time.Duration(s.For), hitTimeout(g.tap.SentRecently(s.Verb, taps...))+g.handlingTime.Round(time.Second))
	waitCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	arm, mustLoseWork := g.tap.ArmFault, s.Verb == tap.DropPublish && isDefaultFault(s)
	if mustLoseWork {
		arm = g.tap.ArmFaultOnNewWork
	}
	var wg sync.WaitGroup
	hits := 0
	for hit := range arm(waitCtx, s.Verb, taps...) {
		in, hitSpec := victims[slices.Index(taps, hit.Instance)], s
		hits++
		if hits > 1 { // each hit is recorded as a fault of its own
			hitSpec.Label = fmt.Sprintf("%s.%d", s.Label, hits)
		}
		wg.Go(func() { in.completeHit(ctx, hitSpec, hit) })
	}
	wg.Wait()
	if hits > 0 && mustLoseWork {
		g.awaitAnswers(ctx)
	}
	if hits == 0 && ctx.Err() == nil {
		notExamined(g.env.Recorder, fmt.Sprintf("The fault %s: it was not injected, because %s sent no matching "+
			"publish or ack within %v.", s.Verb, cmp.Or(s.Target.App, "the application"), wait))
	}
}

// atNow is the timestamp that makes the recorder use the current time.
const atNow = 0

// faultRecorder records the stages of one fault on one instance.
type faultRecorder struct {
	rec                  *history.Recorder
	name, kind, instance string
}

// beginFault records a fault's first two stages. before describes the state before the fault.
func (in *instance) beginFault(s engine.StepSpec, at int64, before string) faultRecorder {
	f := faultRecorder{rec: in.out.rec, name: fmt.Sprintf("%s %s[%s]", s.Label, s.Verb, in.name), kind: s.Verb,
		instance: in.name}
	f.record(at, history.StageAbsent, before)
	f.record(at, history.StageDecided, "injecting "+s.Verb)
	return f
}

// record records that the fault reached a stage in which it is not active.
func (f faultRecorder) record(at int64, stage history.Stage, detail string) {
	f.recordStage(at, stage, false /* inForce */, detail)
}

// recordActive records that the fault was injected. confirmed reports whether its effect was observed.
func (f faultRecorder) recordActive(at int64, confirmed bool, detail string) {
	f.recordStage(at, history.StageInForce, confirmed, detail)
}

func (f faultRecorder) recordStage(at int64, stage history.Stage, inForce bool, detail string) {
	const noTraits = 0
	f.rec.Event(history.Event{At: at, Name: f.name, Stage: stage, Nodes: []string{f.instance},
		Detail: detail, Data: map[string]any{"in_force": inForce}}.OfFault(f.kind, noTraits))
}

// heal calls undo between the stages healing and healed. after describes the resulting state.
func (f faultRecorder) heal(undo func(), after string) {
	f.record(atNow, history.StageHealing, "healing")
	undo()
	f.record(atNow, history.StageHealed, after)
}

// completeHit records a message fault that the tap has applied. For a kill fault it also kills the
// process, and only then lets the tap pass the instance's traffic again.
func (in *instance) completeHit(ctx context.Context, s engine.StepSpec, hit tap.Hit) {
	f := in.beginFault(s, hit.At, "its messages pass")
	f.recordActive(hit.At, true /* confirmed */, hit.Text)
	undo := func() {}
	if tap.IsCrash(s.Verb) {
		undo = in.takeDown(ctx, true /* kill */)
		in.tap.Restore(s.Verb)
	}
	f.heal(undo, "later messages pass")
	in.awaitReconnect(ctx, reconnectTimeout)
}

// injectLastingFault injects a lasting fault, heals it after s.For, and waits for the instance to reconnect.
func (in *instance) injectLastingFault(ctx context.Context, s engine.StepSpec) {
	p := in.currentProcess()
	if p == nil && s.Verb != cutApp {
		notExamined(in.out.rec, fmt.Sprintf("The fault %s: %s did not run at that time.", s.Verb, in.name))
		return
	}
	isDependency := in.isDependency() // ask now, because a client has no connections either while it is down
	f := in.beginFault(s, atNow, fmt.Sprintf("it has %d connections", in.tap.Activity().Open))
	var undo func()
	switch s.Verb {
	case cutApp:
		in.tap.Cut(cutApp)
		undo = func() { in.tap.Restore(cutApp) }
	case pauseApp:
		undo = in.pause(p)
	case killApp, stopApp:
		undo = in.takeDown(ctx, s.Verb == killApp)
	}
	if isDependency { // it has no NATS traffic that could show the fault or the recovery
		f.recordActive(atNow, true /* confirmed */, in.name+" is not running")
		await.Sleep(ctx, time.Duration(s.For))
		f.heal(func() { undo(); in.awaitReady(ctx) }, "it runs again")
		return
	}
	// Confirm the fault at the tap. A signal does not reach processes outside the process group,
	// such as a container that the command started.
	silent := in.awaitSilence(ctx)
	f.recordActive(atNow, silent, fmt.Sprintf("%d connections are open; it is silent: %v", in.tap.Activity().Open, silent))
	await.Sleep(ctx, time.Duration(s.For))
	f.heal(undo, "it may run and connect again")
	in.awaitReconnect(ctx, reconnectTimeout)
}

// awaitSilence waits for a poll interval in which the instance sends nothing. It returns false if
// there is none within reconnectTimeout.
func (in *instance) awaitSilence(ctx context.Context) bool {
	for range reconnectTimeout / pollInterval {
		if before := in.tap.Activity().Sent; !await.Sleep(ctx, pollInterval) || in.tap.Activity().Sent == before {
			return true
		}
	}
	return false
}

func (in *instance) pause(p process) (resume func()) {
	p.signal(cluster.SIGSTOP)
	return func() {
		if in.currentProcess() == p { // p may have exited in the meantime
			p.signal(cluster.SIGCONT)
		}
	}
}

// takeDown ends the process, with SIGKILL if kill is set and otherwise gracefully, and prevents a
// restart until release is called.
func (in *instance) takeDown(ctx context.Context, kill bool) (release func()) {
	in.mu.Lock()
	in.restartBlocks++ // instance.start does nothing while this is positive
	if in.process != nil {
		if kill {
			in.process.signal(syscall.SIGKILL)
			in.killed.Store(true)
		}
		in.stopProcess()
	}
	in.mu.Unlock()
	await.Until(ctx, pollInterval, func() bool { return in.currentProcess() == nil })
	return func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.restartBlocks--
	}
}

// awaitReconnect waits up to limit for the instance to reconnect or exit for good. A timeout is not
// an error here; the claims detect an instance that never returns.
func (in *instance) awaitReconnect(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	before := in.tap.Activity()
	await.Until(ctx, pollInterval, func() bool {
		now := in.tap.Activity()
		// A new login counts too, because a short-lived connection may open and close between two polls.
		return now.Open > 0 || now.Logins > before.Logins || in.hasExitedForGood()
	})
}
