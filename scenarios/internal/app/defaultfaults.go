package app

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
)

// This file defines the default application faults, which [Config.Aim] enables. They target the
// moments at which applications typically lose or duplicate work, such as just after an ack or
// during a publish.
//
// An application ([Spec]) runs as one or more instances. Faults at a particular message are applied by the tap, the
// proxy that records the application's NATS traffic.

// defaultOutage spans a few reconnect attempts, but is far shorter than the outage that client
// libraries tolerate by default.
const defaultOutage = 12 * time.Second

// defaultFaultSteps returns the steps that inject the default faults. The kills come first, because
// the checkers do not require a retry that a later kill may have interrupted.
func (g *Runner) defaultFaultSteps() []engine.Step {
	kills := g.killsAfterAck()
	specs := slices.Concat(kills, []engine.StepSpec{{Verb: tap.DeliverTwice}, {Verb: tap.DropPublishAck},
		{Verb: tap.DropPublish}, {Verb: tap.CutBeforeAck}, {Verb: cutApp, For: faults.Duration(defaultOutage)}})
	for i := range specs {
		specs[i].Label = fmt.Sprintf("aim-%d", i+1)
	}
	killSteps, _ := engine.Compile(specs[:len(kills)]) // the specs above are valid
	otherSteps, _ := engine.Compile(specs[len(kills):])
	killClients := singleStep("kill each client, and a publisher at its publish", g.killClients)
	return slices.Concat(killSteps, killClients, otherSteps)
}

// killsAfterAck returns the steps that kill a consumer right after its ack. Work lost that way can be detected only by
// a 'follows' rule, which says what message each consumed message must lead to, or by a verify command, which looks
// for effects outside NATS. Without either, it returns no steps.
func (c Config) killsAfterAck() (steps []engine.StepSpec) {
	if len(c.Follows)+len(c.Verify) == 0 {
		return nil
	}
	if c.Compose != nil {
		return []engine.StepSpec{{Verb: tap.KillAfterAck}} // which services consume is not known yet
	}
	for _, s := range c.Specs {
		if s.canRestart() {
			steps = append(steps, engine.StepSpec{Verb: tap.KillAfterAck, Target: faults.Target{App: s.Name}})
		}
	}
	return steps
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
	return ctx.Err()
}

// killInstances kills one application's instances: first at a publish to each stream that they use,
// and then any instance that no fault has killed yet.
func (g *Runner) killInstances(ctx context.Context, app string, clients []*instance) {
	step := func(verb string) engine.StepSpec {
		return engine.StepSpec{Label: "aim-crash", Verb: verb, Target: faults.Target{App: app}}
	}
	publishes := g.tap.HasSent(tap.KillAtPublish, tapsOf(clients)...) // has any of them published to a stream?
	g.awaitRestarts(ctx, clients)
	if publishes {
		g.injectAtMessage(ctx, step(tap.KillAtPublish), clients)
	}
	for _, in := range clients {
		if !in.killed.Load() && ctx.Err() == nil {
			in.injectLastingFault(ctx, step(killApp))
		}
	}
	g.awaitRestarts(ctx, clients)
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
