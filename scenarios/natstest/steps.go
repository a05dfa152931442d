package natstest

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
)

// Kill ends nodes with SIGKILL.
func (c *Cluster) Kill(nodes ...cluster.NodeID) { c.t.Helper(); c.Inject(faults.Kill(), nodes...) }

// Pause freezes nodes. Their connections stay open and do not answer.
func (c *Cluster) Pause(nodes ...cluster.NodeID) { c.t.Helper(); c.Inject(faults.Pause(), nodes...) }

// Partition cuts nodes off from all others. Their clients stay connected, but JetStream does not
// acknowledge what they publish there.
func (c *Cluster) Partition(nodes ...cluster.NodeID) {
	c.t.Helper()
	c.Inject(faults.Partition(), nodes...)
}

// Inject injects a fault of package faults, and returns when it is in force. [Cluster.Heal] ends it.
func (c *Cluster) Inject(fault faults.Constructor, nodes ...cluster.NodeID) {
	c.t.Helper()
	c.begin(engine.Inject(c.label(), fault, faults.Nodes(nodes...)), true)
}

// Do does a fault or an operator action as an experiment file names it, and returns when a probe has
// seen it. params is a JSON object, or "" for the defaults. [Cluster.Heal] ends a fault.
//
//	c.Do("step-down", "leader of ORDERS/billing", "")
//	c.Do("edit-stream", "ORDERS", `{"set": {"max_age": "1h"}}`)
func (c *Cluster) Do(action, target, params string) {
	c.t.Helper()
	if slices.Contains(aimedFaults, action) {
		if target+params != "" {
			c.t.Fatalf("%s waits for a message of the program, and takes no target and no parameters", action)
		}
		c.aim(action)
		return
	}
	step, lasts, err := c.compile(action, target, json.RawMessage(params))
	if err != nil {
		c.t.Fatalf("%s %s: %v", action, target, err)
	}
	c.begin(step, lasts)
}

func (c *Cluster) compile(action, target string, params json.RawMessage) (_ engine.Step, lasts bool, err error) {
	d, ok := faults.Lookup(action)
	if !ok {
		return engine.Step{}, false, errors.New("no fault or action has this name; see 'chaos list --faults'")
	}
	if d.On == faults.OnApp {
		return engine.Step{}, false, errors.New("it needs the application as a process of its own; see 'chaos init'")
	}
	s := engine.StepSpec{Verb: d.Name, Label: c.label(), Args: params}
	if s.Target, err = faults.ParseTarget(target, d.On, c.run.Plan.Topology); err != nil {
		return engine.Step{}, false, err
	}
	if err := errors.Join(d.Check(s.Target, params, c.run.Plan.Topology), c.canPlay(d, s)); err != nil {
		return engine.Step{}, false, err
	}
	specs := []engine.StepSpec{s}
	if lasts = !d.Has(faults.Instant) && s.Target.Role != faults.RoleEach; lasts {
		specs = append(specs, engine.StepSpec{Verb: verb.Heal, Of: s.Label})
	}
	steps, err := engine.Compile(specs)
	if err != nil {
		return engine.Step{}, false, err
	}
	return steps[0], lasts, nil
}

// canPlay returns what the cluster lacks for a step. It was made before its steps were known.
func (c *Cluster) canPlay(d faults.Definition, s engine.StepSpec) error {
	if why := c.run.Settings.Backend.Capabilities().Missing(d.NeedsFor(s.Target, s.Args)...); why != "" {
		return errors.New(why)
	}
	switch r := d.Requires(s.Target, s.Args); {
	case r.System && c.cluster.Spec().SystemKey == "":
		return errors.New("it needs a user of the system account: set Options.SystemUser")
	case len(r.Builds)+len(r.Nodes) > 0:
		return errors.New("other builds and nodes need an experiment file; see 'chaos init'")
	}
	return nil
}

func (c *Cluster) label() string {
	c.steps++
	return fmt.Sprintf("step-%d", c.steps)
}

func (c *Cluster) begin(step engine.Step, lasts bool) {
	c.t.Helper()
	c.play(step)
	c.t.Logf("%s: %s on %s", step.Spec.Label, step.Spec.Verb, step.Spec.Target)
	if lasts {
		c.active = append(c.active, step.Spec.Label)
	}
}

// Heal ends all faults. It waits until every node is healthy and all replicas agree.
func (c *Cluster) Heal() {
	c.t.Helper()
	for _, label := range slices.Backward(c.active) {
		c.play(engine.Heal(label))
		c.t.Logf("%s is healed", label)
	}
	c.active = nil
	c.wait()
}

// Restart ends all faults, and restarts nodes one after the other, as a rolling upgrade does. None
// means all.
func (c *Cluster) Restart(nodes ...cluster.NodeID) {
	c.t.Helper()
	c.Heal()
	if len(nodes) == 0 {
		nodes = cluster.IDs(c.cluster)
	}
	for _, n := range nodes {
		c.Inject(faults.Restart(), n)
		c.Heal()
	}
}
