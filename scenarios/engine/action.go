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

// This file turns the spec of a fault or an operator action into steps. A fault, such as a kill, is injected and
// later healed. An operator action with the trait [faults.Instant], such as a purge, runs once and is never healed.
// The nodes that a step acts on are its victims.
//
// A spec is a step as data, such as an entry of an experiment file. Steps either run one after the other, or on a
// timeline, where each has a start time (StepSpec.At) and they may overlap.

// actionSteps returns a single step for an instant operator action. For a fault, it returns the steps that inject
// the fault, keep it active for s.For, and heal it.
func actionSteps(d faults.Definition, s StepSpec) []Step {
	hold := s.For
	s.For = 0 // the duration belongs to the hold step
	steps := []Step{actionStep(d, s)}
	if d.Has(faults.Instant) {
		return steps
	}
	heal := Heal(s.Label)
	if hold > 0 {
		held := Hold("active", time.Duration(hold))
		held.Spec.At = s.At
		held.follows = true // on a timeline, wait for the previous step even if it is late
		steps = append(steps, held)
	}
	heal.follows = true
	if s.At != nil {
		end := *s.At + hold
		heal.Spec.At = &end
	}
	return append(steps, heal)
}

// actionStep returns the step that runs an operator action or injects a fault.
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
		Do: func(ctx context.Context, r *Run) error { return r.runAction(ctx, d, s) }}
}

// selector returns the selector of the step's victims.
func (s StepSpec) selector() faults.Selector {
	if s.Of != "" { // the label of an earlier step, whose victims this step reuses
		return Chosen(s.Of)
	}
	return s.Target.Selector()
}

// randFor returns a random source derived from the plan's seed and a step's label. Steps on a timeline run
// concurrently, so sharing Plan.Rand would be a data race and would not be reproducible.
func (r *Run) randFor(label string) *rand.Rand {
	return rand.New(rand.NewPCG(r.Plan.Seed, workload.Hash(label)))
}

// selectVictims selects the nodes that a step acts on, and saves them under the step's label for later steps. Nodes
// that the step names explicitly are not validated, because they may not have joined the cluster yet.
func (r *Run) selectVictims(ctx context.Context, s StepSpec, rng *rand.Rand) (ids []cluster.NodeID, err error) {
	if ids = s.Target.Nodes; len(ids) == 0 {
		ids, err = r.pick(ctx, s.selector(), rng)
	}
	if err == nil {
		r.choose(s.Label, ids)
	}
	return ids, err
}

// runAction selects the step's victims, and then runs its operator action or injects its fault.
func (r *Run) runAction(ctx context.Context, d faults.Definition, s StepSpec) (err error) {
	rng := r.randFor(s.Label)
	call := faults.Call{Target: s.Target, Args: s.Args, Seed: rng.Uint64(), Operator: r.operator}
	if d.On == faults.OnNodes {
		if call.Victims, err = r.selectVictims(ctx, s, rng); err != nil {
			return err
		}
	}
	f, err := d.Make(call)
	if err != nil {
		return err
	}
	if d.Has(faults.Instant) {
		return r.runOperatorAction(ctx, s.Label, f)
	}
	return r.injectAndSave(ctx, s.Label, f)
}

// runOperatorAction runs an instant action. If the action has changed the cluster's membership, even though it may
// have failed, runOperatorAction updates the watched nodes and the clients' server pools.
func (r *Run) runOperatorAction(ctx context.Context, label string, f faults.Fault) error {
	membersBefore := cluster.IDs(r.Cluster)
	// An action runs through the same injector as a fault, and counts as an active fault only while it runs.
	err := r.activate(ctx, label, &activeFault{fault: f, instant: true})
	r.forget(label)
	r.setLastStart() // the time limit of the next Converge step counts from here

	// An action whose goal already held, such as a purge of an empty stream, has tested nothing. The report says so,
	// unless the caller injects further faults that the engine does not know of (OutsideFaults).
	action, ok := f.(interface{ HeldAlready() bool })
	changedNothing := ok && err == nil && action.HeldAlready()
	if changedNothing && !r.Scenario.Observe.OutsideFaults {
		r.NotExamined(fmt.Sprintf("The effect of %s %s: there was nothing for it to change.", label, f.Name()))
	}

	if !slices.Equal(membersBefore, cluster.IDs(r.Cluster)) {
		r.watchMembers()
		if err := r.Env.FollowMembers(); err != nil {
			return fmt.Errorf("tell the clients of the new members: %w", err)
		}
	}
	return err
}

// eachStep returns the step for the target "each", which applies the fault or action to one node at a time.
func eachStep(d faults.Definition, s StepSpec) Step {
	step := actionStep(d, s)
	step.Do = func(ctx context.Context, r *Run) error { return r.runOnEachNode(ctx, d, s) }
	return step
}

// runOnEachNode runs the steps of s on one victim after another, and lets each victim but the last recover.
func (r *Run) runOnEachNode(ctx context.Context, d faults.Definition, s StepSpec) error {
	ids, err := r.selectVictims(ctx, s, r.randFor(s.Label))
	if err != nil {
		return err
	}
	for i, id := range ids {
		nodeSpec := s
		nodeSpec.Label = s.Label + "-" + string(id)
		nodeSpec.Target = faults.Target{Nodes: ids[i : i+1]}
		nodeSpec.At = nil // only the enclosing step is on the timeline
		if err := r.runSubsteps(ctx, actionSteps(d, nodeSpec)...); err != nil {
			return err
		}
		if i == len(ids)-1 {
			break
		}
		if err := r.awaitNodeRecovery(ctx, s, nodeSpec.Label, id); err != nil {
			return err
		}
	}
	return nil
}

// awaitNodeRecovery waits between two nodes of an eachStep: for s.Between if it is set, and otherwise until the cluster
// has converged. Convergence may be impossible while other faults can be active. In that case it waits only for the
// node to become ready, and continues after a timeout.
func (r *Run) awaitNodeRecovery(ctx context.Context, s StepSpec, label string, id cluster.NodeID) error {
	if s.Between != nil {
		return r.runSubsteps(ctx, Hold("no fault", time.Duration(*s.Between)))
	}
	r.mu.Lock()
	noOtherFaults := s.At == nil && len(r.active) == 0 // on a timeline, another fault may start at any time
	r.mu.Unlock()
	if noOtherFaults {
		return r.runSubsteps(ctx, Converge("after "+label))
	}
	if r.Node(id) == nil { // the node has left the cluster
		return nil
	}
	err := r.runSubsteps(ctx, WaitReady(healthyTimeout, id))
	if errors.Is(err, ErrClusterFailed) {
		r.Note("the node is not ready", err.Error(), id)
		return nil
	}
	return err
}
