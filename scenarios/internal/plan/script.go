package plan

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/generate"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/replicas"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/await"
)

// This file runs a script on a cluster. It takes the steps in order, heals any fault that is still active, waits for
// the cluster to converge, and reads back what it stores. See scriptfaults.go for fault steps, scriptwants.go for
// client steps and their wants, and scriptmissed.go for steps that did not happen as written.
//
// A script is an explicit list of requests, waits and faults. A written step comes from a user's experiment file, and a
// recorded step from an earlier run. A want is the answer that a step must get. The model is the checker that compares
// all answers with JetStream's rules.

// ReadBackTimeout is the timeout for reading everything back. A mirror may wait 40s for its origin, and a work queue
// may take minutes to remove acked messages.
const ReadBackTimeout = 2*time.Minute + check.LateRemoval

// Unprobed is the note on what was not checked, for a script with recorded faults. Unlike written faults, they get no
// probe to confirm that they have taken effect.
const Unprobed = "Whether the faults took effect: faults in a recorded script are injected without probes."

// ScriptScenario returns s with its steps and claims replaced by those that run sc. The steps in first run after the
// cluster has started and before the script, and may still fill in *sc.
func ScriptScenario(s engine.Scenario, sc *script.Script, first ...engine.Step) engine.Scenario {
	s.Recovery, s.Teardown = 0, nil
	s.Steps = func(*engine.Plan) []engine.Step {
		run := engine.Do("play the script", func(ctx context.Context, r *engine.Run) error {
			return (&scriptRun{Script: sc.LabelledByLine(), r: r, active: map[string]faults.Fault{}}).run(ctx)
		})
		return slices.Concat([]engine.Step{engine.StartAll(), engine.Supervise(), engine.Converge("first start")}, first,
			[]engine.Step{run})
	}
	s.Claims = func(r *engine.Run) (cs []reports.Claim) {
		// OutsideFaults means that faults are injected without the engine's knowledge, as when the explorer replays a
		// failure. The engine then omits NoUnplannedExit, and the run does not measure what NoMissedStepsClaim needs.
		if r.Scenario.OutsideFaults {
			cs = append(cs, engine.NoUnplannedExit(r))
		} else {
			cs = append(cs, NoMissedStepsClaim())
		}
		if slices.ContainsFunc(sc.Steps, isUnprobedFault) {
			r.NotExamined(Unprobed)
		}
		cs = slices.Concat(cs, WantedAnswerClaims(claimAnswers, *sc), expectationClaims(*sc))
		// The last claims compare the replicas' files, for all streams that the script's clients have created.
		return slices.Concat(append(cs, engine.Converged(r)), modelClaims(r, *sc), replicas.Files{Generated: true}.Claims(r))
	}
	return s
}

// modelClaims returns the claim that the model allows every answer. It omits the claim if the script has wants and the
// model has too few operations to check, as in a script without a stream. The wants alone then decide the run.
func modelClaims(r *engine.Run, sc script.Script) []reports.Claim {
	claim := load.ModelClaim(r)
	var result check.Result
	if slices.ContainsFunc(sc.Steps, script.Step.HasWant) {
		r.Rec.Last(func(h *history.History) { result, _ = claim.Spec.Run(h) }) // on error, keep the claim
	}
	if result.Code == check.CodeTooFewOps {
		r.NotExamined("Anything but the wanted answers: the model has no rule for these calls.")
		return nil
	}
	return []reports.Claim{claim}
}

func (p Plan) checkScript() error {
	if len(p.Objects)+len(p.Workloads)+len(p.Steps) > 0 || p.Random != nil || p.App != nil {
		return errors.New("a script cannot be combined with objects, workloads, steps, random faults or an application")
	}
	if !reflect.ValueOf(p.Checks).IsZero() {
		return errors.New("a script cannot be combined with checks, which apply only to workloads: remove 'checks'")
	}
	for i, s := range p.Script.Steps {
		if s.Line == 0 { // a recorded step uses the accounts of the variant that was explored
			continue
		}
		err := p.checkAccount(s.Account)
		if err == nil {
			err = p.checkRequired(s.Fault)
		}
		if err != nil {
			return &script.StepError{Number: i + 1, Line: s.Line, Err: err}
		}
	}
	return p.Script.Check(p.Layout())
}

// ScriptFile is the name of the file, in a bundle's log folder, that holds a script's plan without secrets.
const ScriptFile = "script.json"

// saveScriptStep returns a step that writes [ScriptFile].
func (p Plan) saveScriptStep() engine.Step {
	return engine.Do("keep the script", func(_ context.Context, r *engine.Run) error {
		text, err := p.Redacted().JSON()
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(r.LogDir(), ScriptFile), text, 0o644) //nolint:gosec // a report
	})
}

// A scriptRun holds the state of one run of a script. Its methods identify a step by its number n, counted from 1.
type scriptRun struct {
	script.Script

	r       *engine.Run
	clients *generate.Player
	active  map[string]faults.Fault // the faults that have not been healed, by label
	actions sync.WaitGroup          // operator actions in progress

	latestProbe atomic.Pointer[runningProbe] // nil until a written fault has been injected
	// justConverged is true at the start and after each convergence, until the next fault or stream placement. The meta
	// leader may not yet consider every node at that point; see [generate.Player.AwaitPlacement].
	justConverged bool
}

// run takes the script's steps and then audits the cluster. It audits even if the cluster failed a step, because a
// cluster that does not converge may also have lost messages.
func (p *scriptRun) run(ctx context.Context) (err error) {
	p.clients, err = generate.NewPlayer(ctx, p.r.Env, p.Script)
	defer p.clients.Close()
	if err != nil {
		return err
	}
	// The explorer's replays must cause the same traffic each time, so their clients add no requests of their own.
	p.clients.Exploring = p.r.Scenario.OutsideFaults
	p.justConverged = true
	audit := engine.Do("read everything back", func(ctx context.Context, _ *engine.Run) error {
		limited, cancel := context.WithTimeout(ctx, ReadBackTimeout)
		defer cancel()
		return engine.ClusterFailed(p.clients.Audit(limited))
	})
	// If the cluster fails a step, WithFinalSteps still records the replicas and runs the audit.
	steps := replicas.WithFinalSteps(engine.Do("take the steps", p.runSteps), []engine.Step{replicas.Record(), audit})
	return p.r.Play(ctx, steps, audit, replicas.Converge("at the end", p.mayRemoveLate()))
}

// mayRemoveLate reports whether convergence needs extra time, because acks remove messages from one of the script's
// streams and a replica that missed an ack removes the message late. [script.Script.NoLateRemoval] rules that out.
func (p *scriptRun) mayRemoveLate() bool { return p.RemovesOnAck() && !p.NoLateRemoval }

// runSteps takes the steps in order until one fails, and then heals all remaining faults. If nothing failed, it waits
// for the cluster to converge.
func (p *scriptRun) runSteps(ctx context.Context, _ *engine.Run) (err error) {
	taken := 0
	for ; taken < len(p.Steps) && err == nil; taken++ {
		err = p.runStep(ctx, taken+1, p.Steps[taken])
		if err == nil {
			err = ctx.Err()
		}
	}
	if taken < len(p.Steps) {
		p.recordMiss(taken+1, errors.New("the run ended before this step"))
	}
	p.clients.Pause(ctx)
	p.actions.Wait()
	for _, label := range slices.Sorted(maps.Keys(p.active)) { // only after an error
		err = errors.Join(err, p.heal(context.WithoutCancel(ctx), label))
	}
	p.recordMissedCount()
	if err != nil {
		return err
	}
	return p.converge(ctx)
}

// runStep takes the n-th step.
func (p *scriptRun) runStep(ctx context.Context, n int, s script.Step) error {
	switch s.Do {
	case script.Wait:
		await.Sleep(ctx, time.Duration(s.For))
	case script.Converge:
		// A fault's entry ends with an implicit Converge step, which may be skipped while other faults are active.
		// Only a Converge step that starts its own entry counts as missed.
		if ownEntry := n > 1 && !s.SameEntry(p.Steps[n-2]); ownEntry && s.IsHandwritten() && len(p.active) > 0 {
			p.recordMiss(n, errors.New("the cluster cannot converge while a fault is active; heal the fault first"))
		}
		return p.converge(ctx)
	case script.Intact:
		p.checkIntact(ctx, n, s)
	case script.Heal:
		return p.heal(ctx, s.Fault.Label)
	case script.Fault:
		return p.runFault(ctx, n, s)
	default:
		if p.justConverged && s.PlacesStream() { // the step makes the meta leader choose nodes for a stream
			p.justConverged = false
			p.clients.AwaitPlacement(ctx, s)
		}
		p.runClientStep(ctx, n, s)
	}
	return nil
}

// converge waits for the cluster to converge and the clients to reconnect. It does nothing while a fault is active.
func (p *scriptRun) converge(ctx context.Context) error {
	if len(p.active) > 0 {
		return nil
	}
	p.justConverged = true
	defer p.clients.AwaitClients(ctx)
	return replicas.Converge("after the faults", p.mayRemoveLate()).Do(ctx, p.r)
}
