package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/generate"
	"github.com/unibus/unibus/scenarios/internal/load"
	"github.com/unibus/unibus/scenarios/internal/replicas"
	"github.com/unibus/unibus/scenarios/internal/script"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// ReadWithin is the time to read everything back. A mirror may wait 40 s for its origin, and a work
// queue minutes for the removal of jobs.
const ReadWithin = 2*time.Minute + check.LateRemoval

// Unprobed is what the verdict on a script with faults leaves out.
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
		if len(sc.Faults()) > 0 {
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

	once  sync.Once
	short error // why the first step was not taken
}

// missed keeps a run from passing without one of its steps. An explorer counts such steps itself.
func (p *performance) missed(err error) {
	if err != nil && !p.r.Scenario.OutsideFaults {
		p.once.Do(func() { p.short = fmt.Errorf("a step was not taken: %w", err) })
	}
}

func (p *performance) play(ctx context.Context) (err error) {
	p.clients, err = generate.NewPlayer(ctx, p.r.Env, p.Script)
	defer p.clients.Close()
	if err != nil {
		return err
	}
	audit := engine.Do("read everything back", func(ctx context.Context, _ *engine.Run) error {
		limited, cancel := context.WithTimeout(ctx, ReadWithin)
		defer cancel()
		return engine.ClusterFailed(p.clients.Audit(limited))
	})
	steps := replicas.OrElse(engine.Do("take the steps", p.takeAll), []engine.Step{replicas.Record(), audit})
	err = p.r.Play(ctx, steps, audit, replicas.Converge("at the end", p.Consumed() && !p.Prompt))
	return cmp.Or(err, p.short)
}

func (p *performance) takeAll(ctx context.Context, _ *engine.Run) (err error) {
	taken := 0
	for ; taken < len(p.Steps) && err == nil; taken++ {
		err = cmp.Or(p.take(ctx, taken+1, p.Steps[taken]), ctx.Err())
	}
	p.clients.Pause(ctx)
	p.countRefused(taken)
	p.actions.Wait()
	for _, label := range slices.Sorted(maps.Keys(p.inForce)) { // only after an error
		err = errors.Join(err, p.heal(context.WithoutCancel(ctx), label))
	}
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
		return p.converge(ctx)
	case script.Intact:
		p.lookForHealings(ctx, s)
	case script.Heal:
		return p.heal(ctx, s.Fault.Label)
	case script.Fault:
		return p.fault(ctx, s)
	default:
		p.ask(ctx, n, s)
	}
	return nil
}

func (p *performance) converge(ctx context.Context) error {
	if len(p.inForce) > 0 {
		return nil
	}
	defer p.clients.AwaitClients(ctx)
	return replicas.Converge("after the faults", p.Consumed() && !p.Prompt).Do(ctx, p.r)
}

// fault goes on without one that the cluster cannot take, such as the kill of a node that is down.
func (p *performance) fault(ctx context.Context, s script.Step) error {
	d, _ := faults.Lookup(s.Fault.Verb)
	if d.Has(faults.Instant) {
		p.actions.Go(func() { p.missed(TryStep(ctx, p.r, s.Fault)) })
		if s.Async {
			return nil
		}
		p.actions.Wait()
	} else {
		p.missed(notTaken(p.r, s.Fault, p.inject(ctx, d, s.Fault)))
	}
	if p.Lasts(s.Fault.Label) {
		return nil
	}
	if err := p.heal(ctx, s.Fault.Label); err != nil {
		return err
	}
	return p.converge(ctx)
}

func (p *performance) inject(ctx context.Context, d faults.Definition, s engine.StepSpec) (err error) {
	call := faults.Call{Target: s.Target, Args: s.Args, Seed: p.r.Env.Seed, Victims: s.Target.Nodes}
	if call.Target.Stream != "" {
		call.Target.Account = cmp.Or(s.Target.Account, p.r.Env.Account())
	}
	if d.On == faults.OnNodes && len(call.Victims) == 0 {
		if call.Victims, err = p.r.Select(ctx, call.Target.Selector()); err != nil {
			return err
		}
	}
	f, err := d.Make(call)
	if err != nil {
		return err
	}
	p.inForce[s.Label] = f // also after an error: it may have hit some victims, and the checkers must know
	p.record(s.Label, history.StageDecided)
	defer p.record(s.Label, history.StageInForce)
	return f.Inject(ctx, p.r.Cluster)
}

func (p *performance) heal(ctx context.Context, label string) error {
	f := p.inForce[label]
	if f == nil {
		return nil
	}
	p.record(label, history.StageHealing)
	err := f.Heal(ctx, p.r.Cluster)
	p.record(label, history.StageHealed)
	delete(p.inForce, label)
	return err
}

func (p *performance) record(label string, stage history.Stage) {
	f := p.inForce[label]
	p.r.Rec.Event(history.Event{Name: label + " " + f.Name(), Stage: stage, Nodes: cluster.Names(f.Victims()),
		Data: map[string]any{history.DataUnprobed: f.Name()}}.OfFault(faults.Recorded(f)))
}
