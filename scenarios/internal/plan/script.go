package plan

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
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

// ReadWithin is the timeout for reading everything back. A mirror may wait 40s for its origin, and a work queue may
// take minutes to remove acked messages.
const ReadWithin = 2*time.Minute + check.LateRemoval

// Unprobed is the note on what was not checked, for a script with recorded faults. Such faults are not probed.
const Unprobed = "Whether the faults were in force: a script has no time for probes."

// Scripted returns s with its steps and claims replaced by those that run sc. The steps in first run after the cluster
// has started and before the script, and may still fill in *sc.
func Scripted(s engine.Scenario, sc *script.Script, first ...engine.Step) engine.Scenario {
	s.Recovery, s.Teardown = 0, nil
	s.Steps = func(*engine.Plan) []engine.Step {
		run := engine.Do("play the script", func(ctx context.Context, r *engine.Run) error {
			return (&scriptRun{Script: sc.LabelledByLine(), r: r, active: map[string]faults.Fault{}}).run(ctx)
		})
		return slices.Concat([]engine.Step{engine.StartAll(), engine.Supervise(), engine.Converge("first start")}, first,
			[]engine.Step{run})
	}
	s.Claims = func(r *engine.Run) (cs []reports.Claim) {
		if r.Scenario.OutsideFaults { // the engine adds this claim only if it knows all faults
			cs = append(cs, engine.NoUnplannedExit(r))
		} else {
			cs = append(cs, Played())
		}
		if slices.ContainsFunc(sc.Steps, isUnprobedFault) {
			r.NotExamined(Unprobed)
		}
		cs = slices.Concat(cs, WantedAnswers(claimAnswers, *sc), expectationClaims(*sc))
		return slices.Concat(append(cs, engine.Converged(r)), modelClaims(r, *sc), replicas.Files{Generated: true}.Claims(r))
	}
	return s
}

// modelClaims returns the claim that the model allows every answer. It omits the claim if the script has wants and the
// model has too few operations to check, as in a script without a stream. The wants alone then decide the run.
func modelClaims(r *engine.Run, sc script.Script) []reports.Claim {
	claim := load.ModelAllows(r)
	var result check.Result
	if slices.ContainsFunc(sc.Steps, script.Step.Wants) {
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
		return errors.New("a plan with a script has no objects, workloads, steps or application besides it")
	}
	for i, s := range p.Script.Steps {
		if s.Line == 0 { // a recorded step uses the accounts of the variant that was explored
			continue
		}
		if err := cmp.Or(p.checkAccount(s.Account), p.checkRequired(s.Fault)); err != nil {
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
		text, err := p.Public().JSON()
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

	latestProbe atomic.Pointer[runningProbe]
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
	p.clients.Exploring = p.r.Scenario.OutsideFaults
	p.justConverged = true
	audit := engine.Do("read everything back", func(ctx context.Context, _ *engine.Run) error {
		limited, cancel := context.WithTimeout(ctx, ReadWithin)
		defer cancel()
		return engine.ClusterFailed(p.clients.Audit(limited))
	})
	steps := replicas.OrElse(engine.Do("take the steps", p.runSteps), []engine.Step{replicas.Record(), audit})
	return p.r.Play(ctx, steps, audit, replicas.Converge("at the end", p.Consumed() && !p.Prompt))
}

// runSteps takes the steps in order until one fails, and then heals all remaining faults. If nothing failed, it waits
// for the cluster to converge.
func (p *scriptRun) runSteps(ctx context.Context, _ *engine.Run) (err error) {
	taken := 0
	for ; taken < len(p.Steps) && err == nil; taken++ {
		err = cmp.Or(p.runStep(ctx, taken+1, p.Steps[taken]), ctx.Err())
	}
	if taken < len(p.Steps) {
		p.recordMiss(taken+1, errors.New("the run ended before this step"))
	}
	p.clients.Pause(ctx)
	p.actions.Wait()
	for _, label := range slices.Sorted(maps.Keys(p.active)) { // only after an error
		err = errors.Join(err, p.heal(context.WithoutCancel(ctx), label))
	}
	p.measurePlayed()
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
		if ownEntry := n > 1 && !s.SameEntry(p.Steps[n-2]); ownEntry && s.Written() && len(p.active) > 0 {
			p.recordMiss(n, errors.New("the cluster cannot converge while a fault is active; heal the fault first"))
		}
		return p.converge(ctx)
	case script.Intact:
		p.checkIntact(ctx, s)
	case script.Heal:
		return p.heal(ctx, s.Fault.Label)
	case script.Fault:
		return p.runFault(ctx, n, s)
	default:
		if p.justConverged && s.Places() {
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
	return replicas.Converge("after the faults", p.Consumed() && !p.Prompt).Do(ctx, p.r)
}
