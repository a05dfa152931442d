package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// actionSteps does an operator action, or injects, holds and heals a fault.
func actionSteps(d faults.Definition, s StepSpec) []Step {
	hold := s.For
	s.For = 0 // the second step has it
	steps := []Step{actionStep(d, s)}
	if d.Has(faults.Instant) {
		return steps
	}
	heal := Heal(s.Label)
	if hold > 0 {
		held := Hold("in force", time.Duration(hold))
		held.Spec.At, held.follows = s.At, true
		steps = append(steps, held)
	}
	if heal.follows = true; s.At != nil {
		end := *s.At + hold
		heal.Spec.At = &end
	}
	return append(steps, heal)
}

// actionStep does an operator action or injects a fault.
func actionStep(d faults.Definition, s StepSpec) Step {
	name := "inject " + s.Label
	if d.Has(faults.Instant) {
		name = "do " + s.Label
	}
	if d.On == faults.OnNodes {
		name += " on " + s.selector().Name()
	} else if target := s.Target.String(); target != "" {
		name += " on " + target
	}
	return Step{Name: name, Kind: KindInject, Fault: d.Name, Spec: s,
		Do: func(ctx context.Context, r *Run) error { return r.act(ctx, d, s) }}
}

func (s StepSpec) selector() faults.Selector {
	if s.Of != "" {
		return Chosen(s.Of)
	}
	return s.Target.Selector()
}

// randFor returns the random numbers of one step. Steps on a time line cannot share the plan's.
func (r *Run) randFor(label string) *rand.Rand {
	return rand.New(rand.NewPCG(r.Plan.Seed, workload.Hash(label)))
}

// victims finds and remembers the nodes of a step. A node that it names need not be a member yet.
func (r *Run) victims(ctx context.Context, s StepSpec, rng *rand.Rand) (ids []cluster.NodeID, err error) {
	if ids = s.Target.Nodes; len(ids) == 0 {
		ids, err = r.pick(ctx, s.selector(), rng)
	}
	if err == nil {
		r.choose(s.Label, ids)
	}
	return ids, err
}

func (r *Run) act(ctx context.Context, d faults.Definition, s StepSpec) (err error) {
	rng := r.randFor(s.Label)
	call := faults.Call{Target: s.Target, Args: s.Args, Seed: rng.Uint64(), Operator: r.operator}
	if d.On == faults.OnNodes {
		if call.Victims, err = r.victims(ctx, s, rng); err != nil {
			return err
		}
	}
	f, err := d.Make(call)
	if err != nil {
		return err
	}
	if !d.Has(faults.Instant) {
		return r.injectAndSave(ctx, s.Label, f)
	}
	members := cluster.IDs(r.Cluster)
	err = r.activate(ctx, s.Label, &activeFault{fault: f, instant: true})
	r.forget(s.Label)
	r.setLastStart()
	if a, ok := f.(interface{ HeldAlready() bool }); ok && err == nil && a.HeldAlready() && !r.Scenario.OutsideFaults {
		r.NotExamined(fmt.Sprintf("A change by %s %s: its goal held already.", s.Label, f.Name()))
	}
	if !slices.Equal(members, cluster.IDs(r.Cluster)) {
		r.watchMembers()
		if err := r.Env.FollowMembers(); err != nil {
			return fmt.Errorf("tell the clients of the new members: %w", err)
		}
	}
	return err
}

// eachStep does the steps of a spec to one node after the other.
func eachStep(d faults.Definition, s StepSpec) Step {
	step := actionStep(d, s)
	step.Do = func(ctx context.Context, r *Run) error {
		ids, err := r.victims(ctx, s, r.randFor(s.Label))
		for i, id := range ids {
			one := s
			one.Label, one.Target, one.At = s.Label+"-"+string(id), faults.Target{Nodes: ids[i : i+1]}, nil
			if err = r.play(ctx, actionSteps(d, one)...); err == nil && i+1 < len(ids) {
				err = r.awaitReturn(ctx, s, one.Label, id)
			}
			if err != nil {
				break
			}
		}
		return err
	}
	return step
}

// awaitReturn waits before the next node is hit. While other faults may be in force the cluster
// cannot converge, so the node only gets some time to become ready.
func (r *Run) awaitReturn(ctx context.Context, s StepSpec, label string, id cluster.NodeID) error {
	if s.Between != nil {
		return r.play(ctx, Hold("no fault", time.Duration(*s.Between)))
	}
	r.mu.Lock()
	alone := s.At == nil && len(r.active) == 0
	r.mu.Unlock()
	if alone {
		return r.play(ctx, Converge("after "+label))
	}
	if r.Node(id) == nil { // it has left
		return nil
	}
	err := r.play(ctx, WaitReady(healthyTimeout, id))
	if errors.Is(err, ErrClusterFailed) {
		r.Note("the node is not ready", err.Error(), id)
		return nil
	}
	return err
}
