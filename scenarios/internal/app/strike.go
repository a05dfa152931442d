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
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Faults that last. Package faults defines them, and package tap has those that wait for a message.
const (
	cutApp   = "cut-app"
	killApp  = "kill-app"
	stopApp  = "stop-app"
	pauseApp = "pause-app"
)

const (
	aimFor    = 15 * time.Second // for the messages of streams and consumers that are in use
	glanceFor = 2 * time.Second  // if none is
	returnFor = 10 * time.Second // for an instance to connect again, before the next step
)

// Strike makes a fault on applications, and returns when it is over. One that finds nothing to hit is
// named as not examined. Labels must differ.
func (g *Guest) Strike(ctx context.Context, s engine.StepSpec) error {
	names, err := g.Select(s.Target.App)
	if err != nil {
		return err
	}
	all := s.Target.App == "" || s.Target.App == string(faults.RoleAll)
	victims := g.some(func(in *instance) bool {
		spared := killsAtMessage(s.Verb) && g.Compose != nil && !in.spec.canRestart()
		return slices.Contains(names, in.name) && (!all || in.isClient() && !spared)
	})
	if d, _ := faults.Lookup(s.Verb); d.Has(faults.Instant) {
		g.aim(ctx, s, victims)
		return ctx.Err()
	}
	return await.Each(len(victims), func(i int) error {
		victims[i].suffer(ctx, s)
		return ctx.Err()
	})
}

func killsAtMessage(verb string) bool { return verb == tap.KillAfterAck || verb == tap.KillAtPublish }

func linesOf(instances []*instance) (lines []*tap.Instance) {
	for _, in := range instances {
		lines = append(lines, in.line)
	}
	return lines
}

func (g *Guest) aim(ctx context.Context, s engine.StepSpec, victims []*instance) {
	lines, wait := linesOf(victims), glanceFor
	if g.tap.Expects(s.Verb, lines...) {
		wait = aimFor
	}
	wait = cmp.Or(time.Duration(s.For), wait)
	aiming, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var struck sync.WaitGroup
	hits := 0
	for hit := range g.tap.Aim(aiming, s.Verb, lines...) {
		in, one := victims[slices.Index(lines, hit.Instance)], s
		if hits++; hits > 1 {
			one.Label = fmt.Sprintf("%s.%d", s.Label, hits)
		}
		struck.Go(func() { in.sufferHit(ctx, one, hit) })
	}
	if struck.Wait(); hits == 0 && ctx.Err() == nil {
		notExamined(g.env.Recorder, fmt.Sprintf("The fault %s: %s sent nothing that it aims at within %v.", s.Verb,
			cmp.Or(s.Target.App, "the application"), wait))
	}
}

// stages records those of one fault on one instance.
type stages struct {
	rec                  *history.Recorder
	name, kind, instance string
}

func (in *instance) begin(s engine.StepSpec, at int64, before string) stages {
	f := stages{in.out.rec, fmt.Sprintf("%s %s[%s]", s.Label, s.Verb, in.name), s.Verb, in.name}
	f.reach(at, history.StageAbsent, false, before)
	f.reach(at, history.StageDecided, false, "injecting "+s.Verb)
	return f
}

// reach records a stage at a time, or now for 0.
func (f stages) reach(at int64, stage history.Stage, inForce bool, detail string) {
	f.rec.Event(history.Event{At: at, Name: f.name, Stage: stage, Nodes: []string{f.instance},
		Detail: detail, Data: map[string]any{"in_force": inForce}}.OfFault(f.kind, 0))
}

func (f stages) heal(undo func(), after string) {
	f.reach(0, history.StageHealing, false, "healing")
	undo()
	f.reach(0, history.StageHealed, false, after)
}

func (in *instance) sufferHit(ctx context.Context, s engine.StepSpec, hit tap.Hit) {
	f := in.begin(s, hit.At, "its messages pass")
	f.reach(hit.At, history.StageInForce, true, hit.Text)
	undo := func() {}
	if killsAtMessage(s.Verb) {
		undo = in.takeDown(ctx, true)
		in.line.Restore(s.Verb)
	}
	f.heal(undo, "later messages pass")
	in.awaitReturn(ctx, returnFor)
}

// suffer takes an instance through a fault that lasts.
func (in *instance) suffer(ctx context.Context, s engine.StepSpec) {
	p := in.running()
	if p == nil && s.Verb != cutApp {
		notExamined(in.out.rec, fmt.Sprintf("The fault %s: %s did not run at that time.", s.Verb, in.name))
		return
	}
	f := in.begin(s, 0, fmt.Sprintf("it has %d connections", in.line.Activity().Open))
	var undo func()
	switch s.Verb {
	case cutApp:
		in.line.Cut(cutApp)
		undo = func() { in.line.Restore(cutApp) }
	case pauseApp:
		undo = in.pause(p)
	case killApp, stopApp:
		undo = in.takeDown(ctx, s.Verb == killApp)
	}
	// A signal does not reach a process outside the group, such as a container: the tap is the probe.
	silent := in.fallsSilent(ctx)
	before := in.line.Activity()
	f.reach(0, history.StageInForce, silent, fmt.Sprintf("%d connections are open; it is silent: %v", before.Open, silent))
	await.Sleep(ctx, time.Duration(s.For))
	f.heal(undo, "it may run and connect again")
	in.awaitReturn(ctx, returnFor)
}

// fallsSilent waits for a moment in which the instance sends nothing.
func (in *instance) fallsSilent(ctx context.Context) bool {
	for range returnFor / watchEvery {
		if before := in.line.Activity().Sent; !await.Sleep(ctx, watchEvery) || in.line.Activity().Sent == before {
			return true
		}
	}
	return false
}

func (in *instance) pause(p process) (resume func()) {
	p.signal(cluster.SIGSTOP)
	return func() {
		if in.running() == p {
			p.signal(cluster.SIGCONT)
		}
	}
}

// takeDown ends the process, and keeps it down until the returned function is called.
func (in *instance) takeDown(ctx context.Context, kill bool) (release func()) {
	in.mu.Lock()
	if in.held++; in.process != nil {
		if kill {
			in.process.signal(syscall.SIGKILL)
			in.killed.Store(true)
		}
		in.endLife()
	}
	in.mu.Unlock()
	await.Until(ctx, watchEvery, func() bool { return in.running() == nil })
	return func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.held--
	}
}

// awaitReturn gives the instance some time to connect. Claims judge one that does not.
func (in *instance) awaitReturn(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	before := in.line.Activity()
	await.Until(ctx, watchEvery, func() bool {
		now := in.line.Activity()
		return now.Open > 0 || now.Logins > before.Logins || in.ended() != ""
	})
}
