package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
)

// noopTimeout is how long a fault that is not injected may take to be seen. Real ones take
// milliseconds.
const noopTimeout = 2 * time.Second

// activeFault was injected and is not known to be healed.
type activeFault struct {
	fault   faults.Fault
	event   string // its name in the history: "left kill[n2]"
	noop    bool
	instant bool // an operator action, which nothing heals
}

// Inject injects a fault into the nodes that on selects, and returns once it is measured in force.
// [Heal] refers to its name.
func Inject(name string, fault faults.Constructor, on faults.Selector) Step {
	return injectStep(name, fault, on, func(ctx context.Context, r *Run) error { return r.Inject(ctx, name, fault, on) })
}

func injectStep(name string, fault faults.Constructor, on faults.Selector,
	do func(ctx context.Context, r *Run) error) Step {
	kind, _, _ := strings.Cut(fault().Name(), "[")
	return Step{Name: fmt.Sprintf("inject %s on %s", name, on.Name()), Kind: KindInject, Fault: kind, Do: do,
		Spec: StepSpec{Verb: kind, Label: name}.withTarget(on)}
}

// Inject is the step [Inject] as a part of another step.
func (r *Run) Inject(ctx context.Context, name string, fault faults.Constructor, on faults.Selector) error {
	ids, err := r.Select(ctx, on)
	if err != nil {
		return err
	}
	r.choose(name, ids)
	return r.inject(ctx, name, fault(ids...))
}

// Heal ends the fault of that name, and returns once it is measured gone.
func Heal(name string) Step {
	return Do("heal "+name, func(ctx context.Context, r *Run) error { return r.Heal(ctx, name) }).
		As(StepSpec{Verb: verb.Heal, Of: name})
}

// Heal is the step [Heal] as a part of another step.
func (r *Run) Heal(ctx context.Context, name string) error {
	r.mu.Lock()
	a := r.active[name]
	r.mu.Unlock()
	if a == nil {
		return fmt.Errorf("heal %s: no such fault is active", name)
	}
	err := r.healActive(ctx, a.fault)
	r.forget(name)
	r.setLastStart()
	return judgeProbe(err)
}

func (r *Run) healAll(ctx context.Context) {
	r.mu.Lock()
	var names []string
	for name := range r.active {
		names = append(names, name)
	}
	r.mu.Unlock()
	for _, name := range names {
		if err := r.Heal(ctx, name); err != nil && !errors.Is(err, ErrClusterFailed) {
			r.fail("heal "+name, err)
		}
	}
}

func (r *Run) inject(ctx context.Context, name string, f faults.Fault) error {
	return r.activate(ctx, name, &activeFault{fault: f, noop: faults.IsNoop(f)})
}

func (r *Run) activate(ctx context.Context, name string, a *activeFault) error {
	a.event = name + " " + a.fault.Name()
	r.mu.Lock()
	r.active[name] = a
	r.mu.Unlock()
	err := r.injector.Inject(ctx, a.fault)
	if err != nil {
		r.forget(name) // the injector has undone what it did
	}
	return judgeProbe(err)
}

// judgeProbe leaves it to the claim about faults when a probe did not see a fault, or still saw it.
func judgeProbe(err error) error {
	if faults.IsProbeError(err) {
		return ClusterFailed(err)
	}
	return err
}

func (r *Run) forget(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.active, name)
}

// InjectNoop takes a fault through all stages without injecting it. It must be measured as not in
// force.
func (r *Run) InjectNoop(ctx context.Context, d faults.Definition, ids []cluster.NodeID) error {
	usual := r.injector.Limits
	defer func() { r.injector.Limits = usual }()
	r.injector.Limits.InForce = noopTimeout
	name := "noop-" + d.Name
	err := r.inject(ctx, name, faults.Noop(d.New(ids...)))
	switch {
	case err == nil:
		return r.Heal(ctx, name) // the probe was fooled: the negative control passes, which fails the scenario
	case errors.Is(err, ErrClusterFailed):
		return nil
	}
	return fmt.Errorf("no-op of %s: %w", d.Name, err)
}

// PowerFail cuts the power of nodes at the same moment. Each page and directory entry that was not
// synced survives with a chance of keepPercent. The bundle lists what was lost in
// snapshots/power-NAME.json. The scenario needs a PowerFS.
func PowerFail(name string, on faults.Selector, keepPercent int) Step {
	return injectStep(name, faults.PowerFailure(cluster.PowerLoss{}), on, func(ctx context.Context, r *Run) error {
		ids, err := r.Select(ctx, on)
		if err != nil {
			return err
		}
		r.choose(name, ids)
		f := faults.PowerFailure(cluster.PowerLoss{Seed: r.Plan.Rand.Uint64(), KeepPercent: keepPercent})(ids...)
		return r.injectAndSave(ctx, name, f)
	})
}

// injectAndSave injects a fault. For a power failure it saves the list of what was lost.
func (r *Run) injectAndSave(ctx context.Context, name string, f faults.Fault) error {
	err := r.inject(ctx, name, f)
	if lost := faults.PowerRecord(f); lost != nil && r.bundle != nil { // a run of [Begin] has none
		if err := r.bundle.SaveSnapshot("power-"+name, lost); err != nil {
			return fmt.Errorf("save the record of %s: %w", name, err)
		}
	}
	return err
}

// Choose selects nodes and remembers them under a name, for [Chosen] and [NotChosen].
func Choose(name string, on faults.Selector) Step {
	return Do(fmt.Sprintf("choose the %s: %s", name, on.Name()), func(ctx context.Context, r *Run) error {
		ids, err := r.Select(ctx, on)
		r.choose(name, ids)
		return err
	}).As(StepSpec{Verb: verb.Choose, Label: name}.withTarget(on))
}

func (r *Run) choose(name string, ids []cluster.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Chosen[name] = ids
}

// Chosen selects the nodes that the fault of that name hit, or that [Choose] chose.
func Chosen(name string) faults.Selector { return chosen{name: name} }

// NotChosen selects all nodes that [Chosen] does not.
func NotChosen(name string) faults.Selector { return chosen{name: name, others: true} }

type chosen struct {
	name   string
	others bool
}

// Name implements faults.Selector.
func (c chosen) Name() string {
	if c.others {
		return "all nodes but " + c.name
	}
	return "the nodes of " + c.name
}

// Pick implements faults.Selector. Only a run knows what its steps chose: see [Run.Select].
func (c chosen) Pick(context.Context, cluster.Cluster, *rand.Rand) ([]cluster.NodeID, error) {
	return nil, fmt.Errorf("%s can only be selected by the steps of package engine", c.Name())
}

// Select returns the nodes that a selector finds. It waits for a leader if one is asked for and an
// election is under way.
func (r *Run) Select(ctx context.Context, on faults.Selector) ([]cluster.NodeID, error) {
	return r.pick(ctx, on, r.Plan.Rand)
}

func (r *Run) pick(ctx context.Context, on faults.Selector, rng *rand.Rand) ([]cluster.NodeID, error) {
	if c, ok := on.(chosen); ok {
		r.mu.Lock()
		ids := r.Chosen[c.name]
		r.mu.Unlock()
		if len(ids) == 0 {
			return nil, fmt.Errorf("no earlier step chose nodes under the name %q", c.name)
		}
		if c.others {
			ids = except(cluster.IDs(r.Cluster), ids)
		}
		return ids, nil
	}
	var ids []cluster.NodeID
	var last error
	err := r.Until(ctx, convergeTimeout, "node that is "+on.Name(), func(ctx context.Context) bool {
		ids, last = on.Pick(ctx, r.Cluster, rng)
		return last == nil && len(ids) > 0
	})
	if err != nil && last != nil {
		return nil, cmp.Or(r.missingStream(ctx, on, last), fmt.Errorf("%w (%w)", err, last))
	}
	return ids, err
}

// recordFault adds what the injector measured to the history.
func (r *Run) recordFault(stage history.Stage, f faults.Fault, o faults.Observation, took time.Duration) {
	e := history.Event{
		Stage: stage, Name: f.Name(), Nodes: cluster.Names(f.Victims()), Detail: o.Detail,
		Data: map[string]any{"in_force": o.InForce},
	}
	for k, v := range o.Figures {
		e.Data[k] = v
	}
	if stage == history.StageInForce {
		e.Data["force_ms"] = float64(took.Microseconds()) / 1000
	}
	r.mu.Lock()
	for _, a := range r.active {
		if a.fault == f {
			e.Name, e.Noop = a.event, a.noop
			if a.instant && stage == history.StageInForce {
				e.Data["kept"], e.Data["instant"] = true, true
			}
		}
	}
	r.mu.Unlock()
	if clock, ok := f.(interface{ Skew() time.Duration }); ok {
		e.Data[history.DataSkew] = clock.Skew().Seconds()
	}
	r.Rec.Event(e.OfFault(faults.Recorded(f)))
}
