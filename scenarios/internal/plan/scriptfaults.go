package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/generate"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file runs the faults and operator actions of a script, and records any that did not take effect.
//
// A fault from an experiment file is confirmed by its probe, which checks that the fault is really active. The probe
// runs in the background, because it may take seconds and the next request is often meant to follow the fault at once.
// The next fault or heal does wait for the probe, since it would change what the probe sees. Faults that were recorded
// from a run are not probed, because reproducing a failure depends on exact timing.
//
// A step from an experiment file is called handwritten. If it does not happen as written, it is recorded as missed, and
// the run is inconclusive.

// The probe's limits are the defaults of [faults.Limits].
const probeDeadline, probeTimeout, probeInterval = 5 * time.Second, 10 * time.Second, 50 * time.Millisecond

// dataHeldAlready is a key in the event data of an operator action that had nothing to change.
const dataHeldAlready = "held_already"

// A runningProbe is a background check that a fault is active.
type runningProbe struct {
	awaited atomic.Bool // set once the script is blocked on the result
	done    chan struct{}
}

func isUnprobedFault(s script.Step) bool { return s.Do == script.Fault && !s.IsHandwritten() }

// runFault takes a step that is a fault or an operator action. Steps are numbered from 1. If the step is impossible,
// such as killing a node that is already down, runFault records it as missed and the script continues. Unless the
// script has a Heal step for it, the fault is healed at once, and the cluster must converge.
func (sr *scriptRun) runFault(ctx context.Context, stepNumber int, s script.Step) error {
	sr.awaitProbe()
	def, _ := faults.Lookup(s.Fault.Verb)
	if def.Has(faults.Instant) { // a one-time action, such as a leader stepdown
		// recordMiss does nothing if the error is nil.
		sr.actions.Go(func() { sr.recordMiss(stepNumber, sr.runAction(ctx, s)) })
		if s.Async {
			return nil
		}
		sr.actions.Wait()
	} else {
		err := sr.inject(ctx, def, stepNumber, s)
		sr.recordMiss(stepNumber, noteNotTaken(sr.r, s.Fault, err)) // noteNotTaken notes err in the history, and returns it
	}
	sr.notifyClients()
	if sr.HasHealStep(s.Fault.Label) { // a later Heal step ends it
		return nil
	}
	if err := sr.heal(ctx, s.Fault.Label); err != nil {
		return err
	}
	return sr.converge(ctx)
}

// runAction performs an operator action. The engine confirms its effect, so it needs no background probe. For a
// handwritten step, it is an error if the action had nothing to change. The exception is a step-down whose preferred
// node leads already: a script uses it to place a leader, and cannot know where the first election has put it.
func (sr *scriptRun) runAction(ctx context.Context, s script.Step) error {
	if err := TryStep(ctx, sr.r, s.Fault); err != nil || !s.IsHandwritten() || s.Fault.Verb == "step-down" {
		return err
	}
	changedNothing := false
	sr.r.Rec.Last(func(h *history.History) {
		changedNothing = slices.ContainsFunc(h.Events, func(e history.Event) bool {
			return e.Data[dataHeldAlready] != nil && strings.HasPrefix(e.Name, s.Fault.Label+" ")
		})
	})
	if changedNothing {
		return errors.New("the action changed nothing, because the cluster was already in the requested state")
	}
	return nil
}

// inject starts the fault of a step and, for a handwritten step, its probe.
func (sr *scriptRun) inject(ctx context.Context, def faults.Definition, stepNumber int, s script.Step) error {
	f, err := sr.makeFault(ctx, def, s.Fault)
	if err != nil {
		return err
	}
	sr.activeFaults[s.Fault.Label] = f // even if Inject fails, since it may have hit some victims
	sr.recordStage(s, f, history.StageDecided, "")
	err = f.Inject(ctx, sr.r.Cluster)
	if err == nil {
		err = checkTriggered(f)
	}
	switch {
	case !s.IsHandwritten(): // not probed, so it is recorded as active without a check
		sr.recordStage(s, f, history.StageInForce, "")
	case err != nil:
		sr.recordStage(s, f, history.StageNotSeen, err.Error())
	default:
		running := &runningProbe{done: make(chan struct{})}
		sr.latestProbe.Store(running)
		go func() {
			defer close(running.done)
			sr.recordMiss(stepNumber, sr.probe(ctx, s, f, &running.awaited))
		}()
	}
	return err
}

// makeFault selects the fault's victims, the nodes that it hits, and constructs the fault.
func (sr *scriptRun) makeFault(ctx context.Context, d faults.Definition, s engine.StepSpec) (faults.Fault, error) {
	call := faults.Call{Target: s.Target, Args: s.Args, Seed: sr.r.Env.Seed, Victims: s.Target.Nodes}
	if call.Target.Stream != "" {
		call.Target.Account = cmp.Or(s.Target.Account, sr.r.Env.Account())
	}
	if d.On == faults.OnNodes && len(call.Victims) == 0 {
		var err error
		if call.Victims, err = sr.r.Select(ctx, call.Target.Selector()); err != nil {
			return nil, err
		}
	}
	return d.Make(call)
}

// checkTriggered returns an error if f waits for a trigger, such as a crash at a certain write, and the trigger did not
// occur in time. A probe cannot detect this, because it reports a fault that is merely armed as active.
func checkTriggered(f faults.Fault) error {
	if trap, ok := f.(interface{ Overdue() error }); ok {
		return trap.Overdue()
	}
	return nil
}

// probe records whether the fault is active, and returns an error if it is not. It gives up only when probeDeadline has
// passed and the script is waiting for the result: a CPU limit, for example, becomes visible only once later steps make
// the daemon busy.
func (sr *scriptRun) probe(ctx context.Context, s script.Step, f faults.Fault, awaited *atomic.Bool) error {
	var seen faults.Observation
	var err error
	deadline := time.Now().Add(probeDeadline)
	await.Until(ctx, probeInterval, func() bool {
		limited, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		seen, err = f.InForce(limited, sr.r.Cluster)
		timeIsUp := awaited.Load() && time.Now().After(deadline)
		return timeIsUp || err == nil && seen.InForce
	})
	switch {
	case err != nil:
		err = fmt.Errorf("cannot tell whether the fault took effect: %w", err)
	case seen.InForce:
		sr.recordStage(s, f, history.StageInForce, seen.Detail)
		return nil
	default:
		err = fmt.Errorf("the fault did not take effect: %s", seen.Detail)
	}
	sr.recordStage(s, f, history.StageNotSeen, err.Error())
	return err
}

// awaitProbe returns when the probe of the latest fault has recorded its result.
func (sr *scriptRun) awaitProbe() {
	if running := sr.latestProbe.Load(); running != nil {
		running.awaited.Store(true)
		<-running.done
	}
}

// heal ends the fault with the given label, if it is active.
func (sr *scriptRun) heal(ctx context.Context, label string) error {
	f := sr.activeFaults[label]
	if f == nil {
		return nil
	}
	sr.awaitProbe()
	// n is the number of the step that injected the fault.
	n := 1 + slices.IndexFunc(sr.Steps, func(s script.Step) bool { return s.Do == script.Fault && s.Fault.Label == label })
	sr.recordStage(sr.step(n), f, history.StageHealing, "")
	err := f.Heal(ctx, sr.r.Cluster)
	sr.recordStage(sr.step(n), f, history.StageHealed, "")
	sr.recordMiss(n, checkTriggered(f)) // the fault may have ended without its trigger ever occurring
	delete(sr.activeFaults, label)
	sr.notifyClients()
	return err
}

// notifyClients tells the clients that their connections may have broken, and which nodes the active faults affect.
func (sr *scriptRun) notifyClients() {
	sr.justConverged = false
	affected := map[string]generate.FaultEffect{}
	for _, spec := range sr.Faults() {
		f := sr.activeFaults[spec.Label]
		if f == nil {
			continue
		}
		effect := generate.NodeImpaired
		if d, _ := faults.Lookup(spec.Verb); d.Has(faults.EndsProcess) {
			effect = generate.NodeDown
		}
		for _, node := range cluster.Names(f.Victims()) {
			affected[node] = max(affected[node], effect)
		}
	}
	sr.clients.FaultsChanged(affected)
}

// recordStage adds a stage of the fault of step s to the history.
func (sr *scriptRun) recordStage(s script.Step, f faults.Fault, stage history.Stage, detail string) {
	e := history.Event{Name: s.Fault.Label + " " + f.Name(), Stage: stage, Nodes: cluster.Names(f.Victims()),
		Detail: detail, Data: map[string]any{}}
	if !s.IsHandwritten() {
		e.Data[history.DataUnprobed] = f.Name()
	}
	sr.r.Rec.Event(e.OfFault(faults.Recorded(f)))
}
