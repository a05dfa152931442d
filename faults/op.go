package faults

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file is the framework for operator actions: changes that an administrator makes to a running
// cluster, such as purging a stream or removing a node. Each action is defined in a file op_NAME.go
// and involves three types:
//
//   - An operation holds the logic of one action: prepare, perform and probe.
//   - A console gives the operation connections, retries and history recording.
//   - An action wraps both and implements Fault.
//
// A successful API response does not prove that an action worked. The probe reads the cluster's
// state and reports whether the action's goal holds, for example that the stream is gone or has a
// different leader. The goal may hold before the action starts. The action then succeeds, but its
// events say that it had nothing to do.

// idleTimeout is how long an action whose goal already holds waits for something to do, such as a
// message to purge.
const idleTimeout = 3 * time.Second

// keyGoalAlreadyMet is the event data key that marks an action whose goal held before the action started.
const keyGoalAlreadyMet = "held_already"

// ErrRefused means that the server rejected an operator action, or that the action is impossible.
// It indicates a mistake in the test plan, not a failure of the cluster.
var ErrRefused = errors.New("refused")

// errNoEffect means that the cluster did not answer an action in time, or did not carry it out.
var errNoEffect = errors.New("no effect")

func refusef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

// operatorActions returns the definitions of all operator actions.
func operatorActions() []Definition {
	return []Definition{
		defineEditStream(), defineDeleteStream(), defineRecreateStream(), definePurge(), defineDeleteMessage(),
		defineMoveStream(), defineBackupStream(), defineRestoreStream(),
		defineCreateConsumer(), defineEditConsumer(), definePauseConsumer(), defineDeleteConsumer(),
		defineStepDown(), defineAddNode(), definePeerRemove(), definePushAccount(),
		defineLameDuck(), defineReload(), defineUpgrade(), defineRollout(),
	}
}

// operation is the logic of one kind of operator action.
type operation interface {
	// prepare reads the baseline state that probe compares against. It does not change the cluster,
	// and may be called more than once.
	prepare(ctx context.Context) error
	// perform carries out the action and returns once [console.awaitEffect] has seen the effect.
	perform(ctx context.Context) error
	// probe reads the cluster's state once, and sets InForce if the action's goal holds.
	probe(ctx context.Context) (Observation, error)
}

// Requirements lists what a test plan must provide for a step, in addition to backend capabilities.
type Requirements struct {
	Builds []string         // keys of Spec.Builds
	Nodes  []cluster.NodeID // nodes that join; each must be a spare or removed by an earlier step
	DNS    bool             // see Topology.DNS
	System bool             // a user of the system account
	Backup bool             // an earlier backup-stream of the same target
	Only   cluster.Kind     // the only kind of server that supports the step; "" for any
}

// Requires returns what a test plan must provide for a step. It returns the zero value for invalid
// arguments, which [Definition.Check] reports.
func (d Definition) Requires(target Target, args json.RawMessage) Requirements {
	f, _ := d.Make(Call{Target: target, Args: args})
	if a, ok := f.(*action); ok {
		return a.requires
	}
	return Requirements{}
}

// DefaultTarget returns the target to use for a step that does not specify one.
func (d Definition) DefaultTarget() Target {
	if d.Has(traitWholeCluster) {
		return Target{Role: RoleAll}
	}
	return Target{}
}

// defineAction completes the definition of an operator action with parameters of type P. build
// validates the parameters, records the step's requirements in the console, and returns the
// operation.
func defineAction[P any](d Definition, defaults P, build func(P, *console) (operation, error)) Definition {
	d.Group = GroupOperator
	d.Traits = d.Traits | Instant
	if d.On == OnNodes {
		d.MinVictims = 1
	}
	return withParams(d, defaults, func(p P, call Call) (Fault, error) {
		c := &console{Call: call}
		op, err := build(p, c)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", d.Name, err)
		}
		return &action{target: newTarget(d.Name, call.Victims), console: c, op: op}, nil
	})
}

// action adapts an operation to the [Fault] interface. Its effect is permanent.
type action struct {
	target   // has fault, the action's name, and victims, the selected nodes; the step's Target is in console
	*console // shared with op; also has lastObservation and goalAlreadyMet
	op       operation

	prepared, done bool // done: Inject has succeeded
}

// Name returns the action and its target, such as "purge[ORDERS]" or "add-node[n4]".
func (a *action) Name() string {
	if len(a.victims) > 0 {
		return a.target.Name()
	}
	return a.fault + "[" + a.targetName() + "]"
}

// Victims returns the target nodes. It is empty if the target is a stream, a consumer or an
// account.
func (a *action) Victims() []cluster.NodeID { return a.target.Victims() }

// Needs lists the capabilities that a backend must have.
func (a *action) Needs() []cluster.Capability { return a.needs }

// HeldAlready reports whether the goal held before the action.
func (a *action) HeldAlready() bool { return a.goalAlreadyMet }

// fits lets an operation reject a topology on which it cannot work.
func (a *action) fits(_ Target, t cluster.Topology) error {
	if op, ok := a.op.(interface{ fits(cluster.Topology) error }); ok {
		return op.fits(t)
	}
	return nil
}

// ensurePrepared prepares the operation, unless that is already done, and records whether its goal
// already holds. If the goal holds, it prepares again for up to idleTimeout in case work turns up:
// a stream that is empty now may soon have messages to purge.
func (a *action) ensurePrepared(ctx context.Context, c cluster.Cluster) (err error) {
	if a.prepared {
		return nil
	}
	if a.Operator == nil {
		return errors.New("the step has no Call.Operator")
	}
	a.cluster = c
	for deadline := time.Now().Add(idleTimeout); ; {
		if err := a.op.prepare(ctx); err != nil {
			return err
		}
		if err := a.retry(ctx, func() (err error) { a.lastObservation, err = a.op.probe(ctx); return err }); err != nil {
			return err
		}
		// An alwaysSend action sends its request even if the goal holds, so it need not wait for work.
		if !a.lastObservation.InForce || a.alwaysSend || time.Now().After(deadline) {
			a.prepared = true
			a.goalAlreadyMet = a.lastObservation.InForce
			return nil
		}
		if !await.Sleep(ctx, retryInterval) {
			return ctx.Err()
		}
	}
}

// Inject carries the action out.
func (a *action) Inject(ctx context.Context, c cluster.Cluster) error {
	err := a.ensurePrepared(ctx, c)
	if err == nil && (!a.goalAlreadyMet || a.alwaysSend) {
		err = a.op.perform(ctx)
	}
	a.done = err == nil
	return err
}

// InForce probes the cluster. Once the action is done, it returns the observation that confirmed
// the effect instead, because the state may legitimately change again. After a step-down, for
// example, the old leader may be re-elected.
func (a *action) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	if a.done {
		return a.lastObservation, nil
	}
	if err := a.ensurePrepared(ctx, c); err != nil {
		return Observation{}, err
	}
	return a.op.probe(ctx)
}

// ProbeOthers probes nothing: an action may affect every node.
func (a *action) ProbeOthers(context.Context, cluster.Cluster, ...cluster.NodeID) (Observation, bool, error) {
	return Observation{}, false, nil
}

// Heal closes the action's connections. It does not undo the action.
func (a *action) Heal(context.Context, cluster.Cluster) error {
	a.closeConns()
	a.done = false
	return nil
}

// actionOf returns f as an action, unwrapping a [Noop] if necessary.
func actionOf(f Fault) (*action, bool) {
	if n, ok := f.(noop); ok {
		f = n.Fault
	}
	a, ok := f.(*action)
	return a, ok
}

// perform runs an operator action and records its stages in the run's history. f is normally the action a itself. It
// may also be a [Noop] that wraps a: a negative control, which skips the injection to test that the probe then sees no
// effect.
//
// The stage absent records the state before the action, and decided its start. The stage in-force means that the probe
// has seen the effect, and not-seen that the action failed or had no effect:
//
//	absent -> decided -> (perform) -> in-force
//	   |                     |
//	   +---------------------+--- not-seen, and an error
//
// An action whose goal already holds goes through the same stages, marked with keyGoalAlreadyMet.
func (i *Injector) perform(ctx context.Context, f Fault, a *action) error {
	defer a.closeConns()
	a.activeFaults = &i.others
	began := time.Now()
	report := func(stage history.Stage, o Observation, marks ...string) {
		o.Figures = maps.Collect(maps.All(o.Figures)) // the event's data; make a copy that is never nil
		// If the goal already held, the probe sets InForce even before the action. Record InForce only for the stage
		// in-force, as for any other action.
		if a.goalAlreadyMet {
			o.InForce = stage == history.StageInForce
			o.Figures[keyGoalAlreadyMet] = 1
			o.Detail = "its goal held already: " + o.Detail
		}
		for _, mark := range append(marks, history.DataAction) {
			o.Figures[mark] = 1
		}
		i.report(stage, f, o, time.Since(began))
	}
	err := a.ensurePrepared(ctx, i.Cluster)
	if err == nil {
		report(history.StageAbsent, a.lastObservation)
		report(history.StageDecided, Observation{Detail: "performing " + f.Name()})
		began = time.Now()
		err = f.Inject(ctx, i.Cluster)
	}
	switch {
	case err != nil || a.done: // a real action has failed, or has already seen its effect
	case a.goalAlreadyMet: // a no-op must fail even if the goal already held
		err = fmt.Errorf("%w: %s", errNoEffect, a.lastObservation.Detail)
	default: // a no-op: run the probe, which is expected to time out
		err = a.awaitEffect(ctx, cmp.Or(i.Limits.InForce, defaultInForce), a.op.probe)
	}
	switch {
	case err == nil:
		report(history.StageInForce, a.lastObservation)
		return nil
	case errors.Is(err, errNoEffect) && ctx.Err() == nil:
		o := Observation{Detail: strings.TrimPrefix(err.Error(), errNoEffect.Error()+": ")}
		report(history.StageNotSeen, o)
		return &ProbeError{Fault: f.Name(), Last: o, Err: ErrNotInForce}
	}
	report(history.StageNotSeen, Observation{Detail: err.Error()}, history.DataNotDone)
	return fmt.Errorf("%s: %w", f.Name(), err)
}
