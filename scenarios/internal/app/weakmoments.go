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

// usualOutage outlasts a few reconnects, and is far shorter than what client libraries bear by default.
const usualOutage = 12 * time.Second

// weakMoments are the steps of [Config.Aim]. The kills come first, because they excuse all retries that
// they interrupt.
func (g *Guest) weakMoments() []engine.Step {
	kills := g.killsAfterAck()
	specs := slices.Concat(kills, []engine.StepSpec{{Verb: tap.DeliverTwice}, {Verb: tap.DropPublishAck},
		{Verb: tap.DropPublish}, {Verb: tap.CutBeforeAck}, {Verb: cutApp, For: faults.Duration(usualOutage)}})
	for i := range specs {
		specs[i].Label = fmt.Sprintf("aim-%d", i+1)
	}
	first, _ := engine.Compile(specs[:len(kills)]) // they are valid
	last, _ := engine.Compile(specs[len(kills):])
	return slices.Concat(first, do("kill each client, and a publisher at its publish", g.killClients), last)
}

// killsAfterAck needs a rule or a command: nothing else can tell what such a kill has cost.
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

// canRestart is true for every service: Compose starts a container again also without a policy.
func (s Spec) canRestart() bool { return s.Service != "" || s.Restart != "never" }

// killClients takes one application after the other, so that each finds the others at work.
func (g *Guest) killClients(ctx context.Context) error {
	for _, s := range g.Specs {
		clients := g.some(func(in *instance) bool { return in.spec.Name == s.Name && in.isClient() })
		if s.canRestart() {
			g.killInstances(ctx, s.Name, clients)
		} else if len(clients) > 0 {
			notExamined(g.env.Recorder, "What a crash of "+s.Name+" loses: it has 'restart: never', so the default "+
				"faults have not killed it.")
		}
	}
	return ctx.Err()
}

// killInstances kills those of one application: at a publish to each of its streams, and then those that are left.
func (g *Guest) killInstances(ctx context.Context, app string, clients []*instance) {
	step := func(verb string) engine.StepSpec {
		return engine.StepSpec{Label: "aim-crash", Verb: verb, Target: faults.Target{App: app}}
	}
	publishes := g.tap.HasSent(tap.KillAtPublish, linesOf(clients)...)
	g.awaitRestarts(ctx, clients)
	if publishes {
		g.aim(ctx, step(tap.KillAtPublish), clients)
	}
	for _, in := range clients {
		if !in.killed.Load() && ctx.Err() == nil {
			in.suffer(ctx, step(killApp))
		}
	}
	g.awaitRestarts(ctx, clients)
}

// awaitRestarts gives killed instances as long as their first start may take. The next fault would miss a slow one.
func (g *Guest) awaitRestarts(ctx context.Context, clients []*instance) {
	limit, _ := allowed(g.Checks.Start)
	for _, in := range clients {
		if in.killed.Load() && in.usual.connected {
			in.awaitReturn(ctx, limit)
		}
	}
}
