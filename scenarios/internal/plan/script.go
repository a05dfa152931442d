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

// ReadWithin is the time to read everything back. A mirror may wait 40 s for its origin, and a work
// queue minutes for the removal of jobs.
const ReadWithin = 2*time.Minute + check.LateRemoval

// Unprobed is what the verdict on a recorded script with faults leaves out.
const Unprobed = "Whether the faults were in force: a script has no time for probes."

// Scripted makes a scenario play a script on its cluster, in the place of its own steps and claims. The steps
// first follow the start, and may fill in the script.
func Scripted(s engine.Scenario, sc *script.Script, first ...engine.Step) engine.Scenario {
	s.Recovery, s.Teardown = 0, nil
	s.Steps = func(*engine.Plan) []engine.Step {
		play := engine.Do("play the script", func(ctx context.Context, r *engine.Run) error {
			return (&performance{Script: sc.LabelledByLine(), r: r, inForce: map[string]faults.Fault{}}).play(ctx)
		})
		return slices.Concat([]engine.Step{engine.StartAll(), engine.Supervise(), engine.Converge("first start")}, first,
			[]engine.Step{play})
	}
	s.Claims = func(r *engine.Run) (cs []reports.Claim) {
		if r.Scenario.OutsideFaults { // otherwise the engine adds it
			cs = append(cs, engine.NoUnplannedExit(r))
		} else {
			cs = append(cs, Played())
		}
		if slices.ContainsFunc(sc.Steps, isUnprobedFault) {
			r.NotExamined(Unprobed)
		}
		cs = slices.Concat(cs, WantedAnswers(claimAnswers, *sc), wantedFields(*sc))
		return slices.Concat(append(cs, engine.Converged(r)), modelClaims(r, *sc), replicas.Files{Generated: true}.Claims(r))
	}
	return s
}

// modelClaims lets a script stand on its wants if the model has a rule for none of its calls, as without a stream.
func modelClaims(r *engine.Run, sc script.Script) []reports.Claim {
	claim := load.ModelAllows(r)
	var result check.Result
	if slices.ContainsFunc(sc.Steps, script.Step.Wants) {
		r.Rec.Last(func(h *history.History) { result, _ = claim.Spec.Run(h) }) // after an error the claim stays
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
		if s.Line == 0 { // a finding's accounts are those of its variant
			continue
		}
		if err := cmp.Or(p.checkAccount(s.Account), p.checkRequired(s.Fault)); err != nil {
			return &script.StepError{Number: i + 1, Line: s.Line, Err: err}
		}
	}
	return p.Script.Check(p.Layout())
}

// ScriptFile is the plan of a script among the logs of its bundle, without secrets.
const ScriptFile = "script.json"

func (p Plan) keepScript() engine.Step {
	return engine.Do("keep the script", func(_ context.Context, r *engine.Run) error {
		text, err := p.Public().JSON()
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(r.LogDir(), ScriptFile), text, 0o644) //nolint:gosec // a report
	})
}

// A performance is one run of a script.
type performance struct {
	script.Script

	r       *engine.Run
	clients *generate.Player
	inForce map[string]faults.Fault // by label
	actions sync.WaitGroup

	latestProbe atomic.Pointer[runningProbe]
	// justConverged is true from the start, and from each convergence, until the next fault or placement.
	justConverged bool
}

func (p *performance) play(ctx context.Context) (err error) {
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
	steps := replicas.OrElse(engine.Do("take the steps", p.takeAll), []engine.Step{replicas.Record(), audit})
	return p.r.Play(ctx, steps, audit, replicas.Converge("at the end", p.Consumed() && !p.Prompt))
}

func (p *performance) takeAll(ctx context.Context, _ *engine.Run) (err error) {
	taken := 0
	for ; taken < len(p.Steps) && err == nil; taken++ {
		err = cmp.Or(p.take(ctx, taken+1, p.Steps[taken]), ctx.Err())
	}
	if taken < len(p.Steps) {
		p.miss(taken+1, errors.New("the run ended before this step"))
	}
	p.clients.Pause(ctx)
	p.actions.Wait()
	for _, label := range slices.Sorted(maps.Keys(p.inForce)) { // only after an error
		err = errors.Join(err, p.heal(context.WithoutCancel(ctx), label))
	}
	p.measurePlayed()
	if err != nil {
		return err
	}
	return p.converge(ctx)
}

func (p *performance) take(ctx context.Context, n int, s script.Step) error {
	switch s.Do {
	case script.Wait:
		await.Sleep(ctx, time.Duration(s.For))
	case script.Converge:
		// A fault's line also ends with a Converge step, which is meant to be skipped during other faults.
		if ownEntry := n > 1 && !s.SameEntry(p.Steps[n-2]); ownEntry && s.Written() && len(p.inForce) > 0 {
			p.miss(n, errors.New("the cluster cannot converge while a fault is active; heal the fault first"))
		}
		return p.converge(ctx)
	case script.Intact:
		p.lookForHealings(ctx, s)
	case script.Heal:
		return p.heal(ctx, s.Fault.Label)
	case script.Fault:
		return p.fault(ctx, n, s)
	default:
		if p.justConverged && s.Places() {
			p.justConverged = false
			p.clients.AwaitPlacement(ctx, s)
		}
		p.ask(ctx, n, s)
	}
	return nil
}

func (p *performance) converge(ctx context.Context) error {
	if len(p.inForce) > 0 {
		return nil
	}
	p.justConverged = true
	defer p.clients.AwaitClients(ctx)
	return replicas.Converge("after the faults", p.Consumed() && !p.Prompt).Do(ctx, p.r)
}
