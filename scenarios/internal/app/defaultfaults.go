package app

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/base/await"
)

// This file defines the default application faults, which [Config.Aim] enables. They target the
// moments at which applications typically lose or duplicate work: every crash point (crashpoints.go),
// lost publishes and acks, an outage of the database (dependencies.go), and an outage of all servers.
//
// An application ([Spec]) runs as one or more instances. Faults at a particular message are applied by the tap, the
// proxy that records the application's NATS traffic.

// defaultOutage spans a few reconnect attempts, but is far shorter than the outage that client
// libraries tolerate by default.
const defaultOutage = 12 * time.Second

// defaultFaultSteps returns the steps that inject the default faults. The kills come first, because
// the checkers do not require a retry that a later kill may have interrupted.
func (g *Runner) defaultFaultSteps() []engine.Step {
	specs := []engine.StepSpec{{Verb: tap.DeliverTwice}, {Verb: tap.DropPublishAck}, {Verb: tap.DropPublish},
		{Verb: tap.CutBeforeAck}, {Verb: cutApp, For: faults.Duration(defaultOutage)}}
	for i := range specs {
		specs[i].Label = fmt.Sprintf("aim-%d", i+1)
	}
	otherSteps, _ := engine.Compile(specs) // the specs above are valid
	steps := singleStep("kill each client at every crash point", g.killClients)
	if g.Compose != nil && len(g.Verify) > 0 {
		steps = append(steps, singleStep("cut off the services that 'verify' reads", g.cutOffVerified)...)
	}
	return slices.Concat(steps, otherSteps, singleStep("redeliver unacknowledged messages", g.redeliverLeftovers))
}

func isDefaultFault(s engine.StepSpec) bool { return strings.HasPrefix(s.Label, "aim-") }

// awaitAnswers waits until the handlers have acked the messages that they hold now, for as long as a publish may take
// to time out. A handler may wrongly ack after its publish was dropped. If the next fault lost that ack, the
// redelivery would repeat the publish and hide the mistake.
func (g *Runner) awaitAnswers(ctx context.Context) {
	const publishTimeout = 6 * time.Second // client libraries default to 5 s
	now := g.env.Recorder.Now()
	ctx, cancel := context.WithTimeout(ctx, publishTimeout+g.handlingTime)
	defer cancel()
	await.Until(ctx, pollInterval, func() bool { return len(g.tap.Unsettled(now)) == 0 })
}

// canRestart reports whether a killed instance comes back. A Compose service always does, because
// its container can be started again regardless of its restart policy.
func (s Spec) canRestart() bool { return s.Service != "" || s.Restart != "never" }

// killClients kills the NATS clients one application at a time, so that the others keep working.
func (g *Runner) killClients(ctx context.Context) error {
	for _, s := range g.Specs {
		clients := g.instancesWhere(func(in *instance) bool { return in.spec.Name == s.Name && in.isClient() })
		if s.canRestart() {
			g.killInstances(ctx, s.Name, clients)
		} else if len(clients) > 0 {
			// Have the report list this as not checked.
			notExamined(g.env.Recorder, "Whether a crash of "+s.Name+" loses work: it has 'restart: never', so the "+
				"default faults did not kill it.")
		}
	}
	for _, crasher := range g.crashers { // an application may have taken a rare step since its turn
		g.noteMissedPoints(crasher.CrashAtEveryPoint(ctx))
	}
	g.handlingTime = g.tap.HandlingTime()
	return ctx.Err()
}

// killInstances kills one application's instances: first at every crash point, and then any instance that no fault has
// killed yet.
func (g *Runner) killInstances(ctx context.Context, app string, clients []*instance) {
	step := func(verb string) engine.StepSpec {
		g.defaultKills++
		return engine.StepSpec{Label: fmt.Sprintf("aim-crash-%d", g.defaultKills), Verb: verb,
			Target: faults.Target{App: app}}
	}
	taps := tapsOf(clients)
	crasher := &Crasher{App: app, Tap: g.tap, Instances: taps, Recorder: g.env.Recorder,
		Restart: func(ctx context.Context, fault string, hit tap.Hit) {
			clients[slices.Index(taps, hit.Instance)].completeHit(ctx, step(fault), hit)
			g.awaitRestarts(ctx, clients)
		}}
	g.crashers = append(g.crashers, crasher)
	g.noteMissedPoints(crasher.CrashAtEveryPoint(ctx))
	for _, in := range clients {
		if !in.killed.Load() && ctx.Err() == nil {
			in.injectLastingFault(ctx, step(killApp))
		}
	}
	g.awaitRestarts(ctx, clients)
}

func (g *Runner) noteMissedPoints(sentences []string) {
	for _, sentence := range sentences {
		notExamined(g.env.Recorder, sentence)
	}
}

// awaitRestarts waits for killed instances to reconnect, as long as for a first start. Otherwise
// the next fault would miss an instance that starts slowly.
func (g *Runner) awaitRestarts(ctx context.Context, clients []*instance) {
	limit, _ := parseLimit(g.Checks.Start) // the time that the user allows for a first start
	for _, in := range clients {
		if in.killed.Load() && in.baseline.connected { // it was connected before the first fault
			in.awaitReconnect(ctx, limit)
		}
	}
}
