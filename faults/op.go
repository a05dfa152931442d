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
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// idleBound is how long an action waits for something to do, such as a message to purge.
const idleBound = 3 * time.Second

// dataHeld marks the events of an action whose goal held before it.
const dataHeld = "held_already"

// ErrRefused means that the server refused an operator action, or that the action cannot be done.
// That is a mistake in the plan, and says nothing about the cluster.
var ErrRefused = errors.New("refused")

// errNoEffect means that the cluster did not answer an action in time, or did not carry it out.
var errNoEffect = errors.New("no effect")

func refusef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

// operatorActions lists what operators do to a cluster. Each action has a file op_NAME.go.
func operatorActions() []Definition {
	return []Definition{
		defineEditStream(), defineDeleteStream(), defineRecreateStream(), definePurge(), defineDeleteMessage(),
		defineMoveStream(), defineBackupStream(), defineRestoreStream(),
		defineCreateConsumer(), defineEditConsumer(), definePauseConsumer(), defineDeleteConsumer(),
		defineStepDown(), defineAddNode(), definePeerRemove(), definePushAccount(),
		defineLameDuck(), defineReload(), defineUpgrade(), defineRollout(),
	}
}

// operation is what one kind of action does.
type operation interface {
	// prepare reads the state that probe compares with. It changes nothing.
	prepare(ctx context.Context) error
	// perform acts, and returns when [console.await] has seen the effect.
	perform(ctx context.Context) error
	// probe reads the cluster's state once.
	probe(ctx context.Context) (Observation, error)
}

// Requirements are what a plan must provide for a step, besides the capabilities of its backend.
type Requirements struct {
	Builds []string         // keys of Spec.Builds
	Nodes  []cluster.NodeID // that join: each is a spare node, or one that an earlier step removes
	DNS    bool             // see Topology.DNS
	System bool             // a user of the system account
	Backup bool             // an earlier backup-stream of the same target
	Only   cluster.Kind     // the one program that can take the step; "" for any
}

// Requires tells what a plan must provide for a step. It leaves invalid arguments to Check.
func (d Definition) Requires(target Target, args json.RawMessage) Requirements {
	f, _ := d.Make(Call{Target: target, Args: args})
	if a, ok := f.(*action); ok {
		return a.requires
	}
	return Requirements{}
}

// DefaultTarget is the target of a step that names none.
func (d Definition) DefaultTarget() Target {
	if d.Has(wholeCluster) {
		return Target{Role: RoleAll}
	}
	return Target{}
}

// defineAction completes the definition of an action whose parameters are a P. build checks them,
// and notes in the console what the step needs.
func defineAction[P any](d Definition, defaults P, build func(P, *console) (operation, error)) Definition {
	d.Group, d.Traits = GroupOperator, d.Traits|Instant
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

// action makes a [Fault] of an operation. It stays done: nothing heals it.
type action struct {
	target
	*console
	op operation

	prepared, done bool
}

// Name is "purge[ORDERS]" or "add-node[n4]".
func (a *action) Name() string {
	if len(a.victims) > 0 {
		return a.target.Name()
	}
	return a.fault + "[" + a.object() + "]"
}

// Victims are the nodes that the action is aimed at; none for a stream, a consumer or an account.
func (a *action) Victims() []cluster.NodeID { return a.target.Victims() }

// Needs lists the capabilities that a backend must have.
func (a *action) Needs() []cluster.Capability { return a.needs }

// HeldAlready reports whether the goal held before the action.
func (a *action) HeldAlready() bool { return a.held }

func (a *action) fits(_ Target, t cluster.Topology) error {
	if op, ok := a.op.(interface{ fits(cluster.Topology) error }); ok {
		return op.fits(t)
	}
	return nil
}

// begin prepares the operation once. It notes whether its goal holds already.
func (a *action) begin(ctx context.Context, c cluster.Cluster) (err error) {
	if a.prepared {
		return nil
	}
	if a.Operator == nil {
		return errors.New("the step has no Call.Operator")
	}
	a.cluster = c
	for until := time.Now().Add(idleBound); ; {
		if err := a.op.prepare(ctx); err != nil {
			return err
		}
		if err := a.retry(ctx, func() (err error) { a.last, err = a.op.probe(ctx); return err }); err != nil {
			return err
		}
		if !a.last.InForce || a.resends || time.Now().After(until) {
			a.prepared, a.held = true, a.last.InForce
			return nil
		}
		if !await.Sleep(ctx, retryPause) {
			return ctx.Err()
		}
	}
}

// Inject carries the action out.
func (a *action) Inject(ctx context.Context, c cluster.Cluster) error {
	err := a.begin(ctx, c)
	if err == nil && (!a.held || a.resends) {
		err = a.op.perform(ctx)
	}
	a.done = err == nil
	return err
}

// InForce probes the cluster. Once the action is done it returns the probe that saw the effect: the
// cluster is free to elect another leader afterwards.
func (a *action) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	if a.done {
		return a.last, nil
	}
	if err := a.begin(ctx, c); err != nil {
		return Observation{}, err
	}
	return a.op.probe(ctx)
}

// ProbeOthers probes nothing: an action may affect every node.
func (a *action) ProbeOthers(context.Context, cluster.Cluster, ...cluster.NodeID) (Observation, bool, error) {
	return Observation{}, false, nil
}

// Heal undoes nothing. It closes the action's connections.
func (a *action) Heal(context.Context, cluster.Cluster) error {
	a.hangUp()
	a.done = false
	return nil
}

// actionOf returns the action that f is, or is the no-op of.
func actionOf(f Fault) (*action, bool) {
	if n, ok := f.(noop); ok {
		f = n.Fault
	}
	a, ok := f.(*action)
	return a, ok
}

// perform takes an action through its stages:
//
//	absent -> decided -> (perform) -> in-force
//	   |                     |
//	   +---------------------+--- not-seen, and an error
//
// An action whose goal holds already has the same stages, marked with dataHeld.
func (i *Injector) perform(ctx context.Context, f Fault, a *action) error {
	defer a.hangUp()
	a.inForce = &i.others
	began := time.Now()
	report := func(stage history.Stage, o Observation, marks ...string) {
		o.Figures = maps.Collect(maps.All(o.Figures))
		if a.held {
			o.InForce, o.Figures[dataHeld] = stage == history.StageInForce, 1
			o.Detail = "its goal held already: " + o.Detail
		}
		for _, mark := range append(marks, history.DataAction) {
			o.Figures[mark] = 1
		}
		i.report(stage, f, o, time.Since(began))
	}
	err := a.begin(ctx, i.Cluster)
	if err == nil {
		report(history.StageAbsent, a.last)
		report(history.StageDecided, Observation{Detail: "performing " + f.Name()})
		began = time.Now()
		err = f.Inject(ctx, i.Cluster)
	}
	switch {
	case err != nil || a.done:
	case a.held: // a no-op gets no credit for what was there before
		err = fmt.Errorf("%w: %s", errNoEffect, a.last.Detail)
	default: // a no-op
		err = a.await(ctx, cmp.Or(i.Limits.InForce, defaultInForce), a.op.probe)
	}
	switch {
	case err == nil:
		report(history.StageInForce, a.last)
		return nil
	case errors.Is(err, errNoEffect) && ctx.Err() == nil:
		o := Observation{Detail: strings.TrimPrefix(err.Error(), errNoEffect.Error()+": ")}
		report(history.StageNotSeen, o)
		return &ProbeError{Fault: f.Name(), Last: o, Err: ErrNotInForce}
	}
	report(history.StageNotSeen, Observation{Detail: err.Error()}, history.DataNotDone)
	return fmt.Errorf("%s: %w", f.Name(), err)
}
