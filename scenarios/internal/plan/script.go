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
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file runs a script on a cluster. It takes the steps in order, heals any fault that is still active, waits for
// the cluster to converge, and reads back what it stores. See scriptfaults.go for fault steps, scriptwants.go for
// client steps and their wants, and scriptmissed.go for steps that did not happen as written.
//
// A script is an explicit list of requests, waits and faults. A written step comes from a user's experiment file, and a
// recorded step from an earlier run. A want is the answer that a step must get. The model is the checker that compares
// all answers with JetStream's rules. A claim is a statement about the run that is checked at its end, and
// r.NotExamined adds a note to the report on what was not checked.

// ReadBackTimeout is the timeout for reading everything back. A mirror may wait 40s for its origin, and a work queue
// may take minutes to remove acked messages.
const ReadBackTimeout = 2*time.Minute + check.LateRemoval

// Unprobed is the r.NotExamined note for a script with recorded faults. Unlike written faults, they get no probe to
// confirm that they have taken effect.
const Unprobed = "Whether the faults took effect: faults in a recorded script are injected without probes."

// ScriptScenario returns s with its steps and claims replaced by those that run sc. The steps in first run after the
// cluster has started and before the script, and may still fill in *sc.
func ScriptScenario(s engine.Scenario, sc *script.Script, first ...engine.Step) engine.Scenario {
	s.Observe.ConvergeTimeout, s.Teardown = 0, nil // the steps now end if the cluster does not converge
	s.Observe.RecordsAllFaults, s.Observe.Scripted = true, true
	s.Steps = func(*engine.Plan) []engine.Step {
		run := engine.Do("play the script", func(ctx context.Context, r *engine.Run) error {
			sr := &scriptRun{Script: sc.LabelledByLine(), r: r, activeFaults: map[string]faults.Fault{}}
			if err := settlePlainRoutes(ctx, r); err != nil {
				return err
			}
			return sr.run(ctx)
		})
		return slices.Concat([]engine.Step{engine.StartAll(), engine.Supervise(), engine.Converge("first start")}, first,
			[]engine.Step{run})
	}
	s.Claims = func(r *engine.Run) (cs []reports.Claim) {
		// In the explorer, the engine omits NoUnplannedExit, and the run does not measure what NoMissedStepsClaim needs.
		if runsInExplorer(r) {
			cs = append(cs, engine.NoUnplannedExit(r))
		} else {
			cs = append(cs, NoMissedStepsClaim())
		}
		if slices.ContainsFunc(sc.Steps, isUnprobedFault) {
			r.NotExamined(Unprobed)
		}
		cs = slices.Concat(cs, WantedAnswerClaims(claimAnswers, *sc), expectationClaims(*sc))
		// The last claims compare the replicas' files, for all streams that the script's clients have created.
		return slices.Concat(append(cs, engine.ConvergedWithSize(r)), modelClaims(r, *sc),
			replicas.Files{Generated: true}.Claims(r))
	}
	return s
}

// settlePlainRoutes waits until a new cluster of nats-server has closed its duplicate routes. Such a cluster reports
// itself healthy before then, and may lose a response. A script sends each request only once, so its first step would
// be missed. The explorer must not wait, because its replays depend on the timing.
func settlePlainRoutes(ctx context.Context, r *engine.Run) error {
	settledWhenReady := r.Plan.Server().Promises(cluster.ReadyNeedsQuorum)
	if settledWhenReady || len(cluster.IDs(r.Cluster)) == 1 || runsInExplorer(r) {
		return nil
	}
	return r.Play(ctx, engine.SettleRoutes())
}

// runsInExplorer reports whether the explorer, the search for failures in simulated runs, is replaying the script. It
// injects faults without the engine's knowledge, and counts missed steps itself.
func runsInExplorer(r *engine.Run) bool { return r.Scenario.Observe.OutsideFaults }

// modelClaims returns the claim that the model allows every answer. It omits the claim if the script has wants and the
// model has too few operations to check, as in a script without a stream. The wants alone then decide the run.
func modelClaims(r *engine.Run, sc script.Script) []reports.Claim {
	// As in any other experiment, a user's streams must keep their messages whatever the faults. A recorded script has
	// random storage and faults, so it fails only for a loss that a correct server would have avoided.
	claim := load.ModelClaim(r, slices.ContainsFunc(sc.Steps, script.Step.IsHandwritten) && !sc.AllowLoss)
	var result check.Result
	if slices.ContainsFunc(sc.Steps, script.Step.HasWant) {
		r.Rec.Last(func(h *history.History) { result, _ = claim.Spec.Run(h) }) // on error, keep the claim
	}
	if result.Code == check.CodeTooFewOps {
		r.NotExamined("Anything other than the responses that the script expects: the model has no rule for these calls.")
		return nil
	}
	return []reports.Claim{claim}
}

func (p Plan) checkScript() error {
	if len(p.Objects)+len(p.Workloads)+len(p.Steps) > 0 || p.Random != nil || p.App != nil {
		return errors.New("a script cannot be combined with objects, workloads, steps, random faults or an application")
	}
	if !reflect.DeepEqual(p.Checks, Checks{AllowLoss: p.Checks.AllowLoss}) {
		return errors.New("of the checks, only lost_messages applies to a script: remove the others")
	}
	for i, s := range p.Script.Steps {
		if !s.IsHandwritten() { // a recorded step uses the accounts of the variant that was explored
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

	r            *engine.Run
	clients      *generate.Player
	activeFaults map[string]faults.Fault // the faults that have not been healed, by label
	actions      sync.WaitGroup          // operator actions in progress

	latestProbe atomic.Pointer[runningProbe] // nil until a written fault has been injected
	// justConverged is true at the start and after each convergence, until the next fault or stream placement. The meta
	// leader may not yet consider every node at that point; see [generate.Player.AwaitPlacement].
	justConverged bool
}

func (sr *scriptRun) step(n int) script.Step { return sr.Steps[n-1] }

// run takes the script's steps and then audits the cluster. It audits even if the cluster failed a step, because a
// cluster that does not converge may also have lost messages.
func (sr *scriptRun) run(ctx context.Context) (err error) {
	sr.clients, err = generate.NewPlayer(ctx, sr.r.Env, sr.Script)
	defer sr.clients.Close() // NewPlayer returns a player that must be closed even with an error
	if err != nil {
		return err
	}
	// The explorer's replays must cause the same traffic each time, so their clients add no requests of their own.
	sr.clients.Exploring = runsInExplorer(sr.r)
	sr.justConverged = true
	audit := engine.Do("read everything back", func(ctx context.Context, _ *engine.Run) error {
		limited, cancel := context.WithTimeout(ctx, ReadBackTimeout)
		defer cancel()
		return engine.ClusterFailed(sr.clients.Audit(limited))
	})
	// Play stops at the first failure. If the cluster fails a step, WithFinalSteps therefore records the replicas and
	// runs the audit itself; otherwise the audit is the next step. Either way it runs once.
	steps := replicas.WithFinalSteps(engine.Do("take the steps", sr.runSteps), []engine.Step{replicas.Record(), audit})
	return sr.r.Play(ctx, steps, audit, replicas.Converge("at the end", sr.mayRemoveLate()))
}

// mayRemoveLate reports whether convergence needs extra time, because acks remove messages from one of the script's
// streams and a replica that missed an ack removes the message late. [script.Script.NoLateRemoval] rules that out.
func (sr *scriptRun) mayRemoveLate() bool { return sr.RemovesOnAck() && !sr.NoLateRemoval }

// runSteps takes the steps in order until one fails, and then heals all remaining faults. If nothing failed, it waits
// for the cluster to converge.
func (sr *scriptRun) runSteps(ctx context.Context, _ *engine.Run) (err error) {
	n := 1 // the next step
	for ; n <= len(sr.Steps) && err == nil; n++ {
		err = sr.runStep(ctx, n, sr.step(n))
		if err == nil {
			err = ctx.Err()
		}
	}
	if n <= len(sr.Steps) {
		sr.recordMiss(n, errors.New("the run ended before this step"))
	}
	sr.clients.Finish(ctx)
	sr.actions.Wait()
	for _, label := range slices.Sorted(maps.Keys(sr.activeFaults)) { // only after an error
		err = errors.Join(err, sr.heal(context.WithoutCancel(ctx), label))
	}
	sr.recordMissedCount()
	if err != nil {
		return err
	}
	return sr.converge(ctx)
}

// runStep takes the n-th step.
func (sr *scriptRun) runStep(ctx context.Context, n int, s script.Step) error {
	switch s.Do {
	case script.Wait:
		await.Sleep(ctx, time.Duration(s.For))
	case script.Converge:
		if sr.isExplicitConverge(n) && len(sr.activeFaults) > 0 {
			sr.recordMiss(n, errors.New("the cluster cannot converge while a fault is active; heal the fault first"))
		}
		return sr.converge(ctx)
	case script.Intact:
		sr.checkIntact(ctx, n, s)
	case script.Heal:
		return sr.heal(ctx, s.Fault.Label)
	case script.Fault:
		return sr.runFault(ctx, n, s)
	default:
		if sr.justConverged && s.PlacesStream() { // the step makes the meta leader choose nodes for a stream
			sr.justConverged = false
			sr.clients.AwaitPlacement(ctx, s)
		}
		sr.runClientStep(ctx, n, s)
	}
	return nil
}

// isExplicitConverge reports whether the n-th step, a Converge, was written by the user as an entry of its own. A
// fault's entry also ends with a Converge step, but that implicit step may be skipped while other faults are active.
func (sr *scriptRun) isExplicitConverge(n int) bool {
	s := sr.step(n)
	return n > 1 && s.IsHandwritten() && !s.SameEntry(sr.step(n-1))
}

// converge waits for the cluster to converge and the clients to reconnect. It does nothing while a fault is active.
func (sr *scriptRun) converge(ctx context.Context) error {
	if len(sr.activeFaults) > 0 {
		return nil
	}
	sr.justConverged = true
	defer sr.clients.AwaitClients(ctx)
	return replicas.Converge("after the faults", sr.mayRemoveLate()).Do(ctx, sr.r)
}
