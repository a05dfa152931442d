package natstest

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
)

// This file has the methods with which a test injects faults. Each becomes a step of the scenario engine, which c.play
// runs at once, failing the test on an error. Every step has a unique label, and c.active holds the labels of the
// faults that have not been healed (ended) yet.

// Kill ends nodes with SIGKILL.
func (c *Cluster) Kill(nodes ...cluster.NodeID) { c.t.Helper(); c.Inject(faults.Kill(), nodes...) }

// Pause freezes nodes. Their connections stay open, but the nodes do not respond.
func (c *Cluster) Pause(nodes ...cluster.NodeID) { c.t.Helper(); c.Inject(faults.Pause(), nodes...) }

// Partition cuts nodes off from all others. Their clients stay connected, but JetStream does not
// acknowledge what they publish there.
func (c *Cluster) Partition(nodes ...cluster.NodeID) {
	c.t.Helper()
	c.Inject(faults.Partition(), nodes...)
}

// Inject injects a fault from package faults, and returns once the fault is active. [Cluster.Heal] ends it.
func (c *Cluster) Inject(fault faults.Constructor, nodes ...cluster.NodeID) {
	c.t.Helper()
	const needsHeal = true
	c.runStep(engine.Inject(c.nextLabel(), fault, faults.Nodes(nodes...)), needsHeal)
}

// Do injects a fault or performs an operator action, and returns once its effect has been observed. action and target
// are written as in an experiment file. params is a JSON object, or "" for the defaults. [Cluster.Heal] ends a fault.
//
//	c.Do("step-down", "leader of ORDERS/billing", "")
//	c.Do("edit-stream", "ORDERS", `{"set": {"max_age": "1h"}}`)
//
// For a fault that waits for a message of the program, such as "drop-publish-ack", Do returns immediately, and target
// and params must be "". See [Cluster.DropPublishAck].
func (c *Cluster) Do(action, target, params string) {
	c.t.Helper()
	if slices.Contains(messageFaults, action) {
		if target+params != "" {
			c.t.Fatalf("%s waits for a message of the program, and takes no target and no parameters", action)
		}
		c.arm(action)
		return
	}
	step, needsHeal, err := c.compile(action, target, json.RawMessage(params))
	if err != nil {
		c.t.Fatalf("%s %s: %v", action, target, err)
	}
	c.runStep(step, needsHeal)
}

// compile validates the arguments of [Cluster.Do] and turns them into a step. needsHeal reports whether the step is a
// fault that stays active until it is healed.
func (c *Cluster) compile(action, target string, params json.RawMessage) (_ engine.Step, needsHeal bool, err error) {
	d, ok := faults.Lookup(action)
	if !ok {
		return engine.Step{}, false, errors.New("no fault or action has this name; see 'chaos list --faults'")
	}
	if tap.IsCrash(action) {
		return engine.Step{}, false, errors.New("it needs a way to restart the program; see CrashAtEveryPoint")
	}
	if d.On == faults.OnApp {
		return engine.Step{}, false, errors.New("it needs the application to run as a separate process; see 'chaos init'")
	}
	s := engine.StepSpec{Verb: d.Name, Label: c.nextLabel(), Args: params}
	if s.Target, err = faults.ParseTarget(target, d.On, c.run.Plan.Topology); err != nil {
		return engine.Step{}, false, err
	}
	if err := errors.Join(d.Check(s.Target, params, c.run.Plan.Topology), c.checkRequirements(d, s)); err != nil {
		return engine.Step{}, false, err
	}
	specs := []engine.StepSpec{s}
	// An instant action has nothing to end, and a step on each node in turn heals one node before it goes on.
	needsHeal = !d.Has(faults.Instant) && s.Target.Role != faults.RoleEach
	// Compile the step together with its heal step, so that the fault lasts. Only the first step is returned.
	if needsHeal {
		specs = append(specs, engine.StepSpec{Verb: verb.Heal, Of: s.Label})
	}
	steps, err := engine.Compile(specs)
	if err != nil {
		return engine.Step{}, false, err
	}
	return steps[0], needsHeal, nil
}

// checkRequirements returns an error if the cluster lacks something that the step needs. Unlike a scenario's cluster,
// it was created before its steps were known.
func (c *Cluster) checkRequirements(d faults.Definition, s engine.StepSpec) error {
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

// nextLabel returns a new, unique label for a step.
func (c *Cluster) nextLabel() string {
	c.steps++
	return fmt.Sprintf("step-%d", c.steps)
}

// runStep runs a step. If needsHeal is set, it remembers the step for [Cluster.Heal].
func (c *Cluster) runStep(step engine.Step, needsHeal bool) {
	c.t.Helper()
	c.play(step)
	c.t.Logf("%s: %s on %s", step.Spec.Label, step.Spec.Verb, step.Spec.Target)
	if needsHeal {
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

// Restart heals all faults, and then restarts the nodes one at a time, as a rolling upgrade does. Without arguments it
// restarts all nodes.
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
