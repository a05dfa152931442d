package engine

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
)

// This file validates the steps of a plan and makes them executable. A StepSpec has a verb (what to do), a
// target, a duration (For) and optionally a start time (At). A label names a step, and a later step refers to it
// with Of. For example, {Verb: "kill", Label: "a"} followed by {Verb: "heal", Of: "a"} keeps a node down in
// between. A fault's victims are the nodes that it hits.

// A StepError reports an invalid spec passed to [Compile].
type StepError struct {
	Index int // zero-based index of the spec
	Err   error
}

// Error returns the message, in which steps are numbered from 1.
func (e *StepError) Error() string { return fmt.Sprintf("step %d: %v", e.Index+1, e.Err) }

// Unwrap returns the underlying error.
func (e *StepError) Unwrap() error { return e.Err }

// Compile turns step specs into executable steps. Any error is a [*StepError]. Compile does not know the cluster's
// topology, so it cannot check that targets exist; see [faults.Definition.Check].
//
// A fault is injected, kept active for the duration For, and healed. If a later step heals the fault, it stays
// active until that step. An operator action that is [faults.Instant] runs once. With the role "each", the fault or
// action is applied to one node at a time. A fault without a label is named fault-N-VERB. The random choice of a
// fault's victims depends on its label and the plan's seed, and not on the other steps.
//
// The engine's built-in verbs are wait, wait-ops, wait-healthy, converge, settle, mark, choose, heal, start,
// kill-all, stop-all, pause-clients and resume-clients. Compile does not insert waits for convergence between
// specs.
func Compile(specs []StepSpec) ([]Step, error) {
	c := compiler{specs: specs, labels: map[string]labelInfo{}}
	var all []Step
	for i, s := range specs {
		steps, err := c.compile(i, s)
		if err != nil {
			return nil, &StepError{Index: i, Err: err}
		}
		all = append(all, steps...)
	}
	return all, nil
}

// A compiler holds the specs and the labels that the specs compiled so far have defined.
type compiler struct {
	specs  []StepSpec
	labels map[string]labelInfo
}

// A labelInfo says how later steps may refer to a label. If hasNodes is true, they may target the labelled step's
// nodes. If healable is true, the label is a fault that is waiting for a heal step.
type labelInfo struct{ hasNodes, healable bool }

const maxStepTime = faults.Duration(24 * time.Hour)

// validLabel restricts labels, because they are used as words in the history and in file names.
var validLabel = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,99}$`)

// compile returns the steps for s, which is the i-th spec.
func (c *compiler) compile(i int, s StepSpec) ([]Step, error) {
	if err := checkBetween(s); err != nil {
		return nil, err
	}
	switch {
	case s.For < 0 || s.At != nil && *s.At < 0:
		return nil, errors.New("a time must not be negative")
	case s.For > maxStepTime || s.At != nil && *s.At > maxStepTime:
		return nil, errors.New("a time must not be more than 24h")
	case s.Of != "" && !c.labels[s.Of].hasNodes:
		return nil, fmt.Errorf("no earlier step with the label %q has hit or chosen nodes", s.Of)
	case s.Of != "" && (s.Target.Role != "" || len(s.Target.Nodes) > 0):
		return nil, fmt.Errorf("%s targets both %s and the nodes of %s: choose one", s.Verb, s.Target, s.Of)
	}
	if d, ok := faults.Lookup(s.Verb); ok {
		s.Label = cmp.Or(s.Label, c.newLabel(i, s.Verb))
		return c.fault(d, s, c.specs[i+1:])
	}
	step, err := c.builtin(i, s)
	if err != nil {
		return nil, err
	}
	if err := checkUsed(s, step.Spec); err != nil {
		return nil, err
	}
	step.Spec.At = s.At
	return []Step{step}, nil
}

func checkBetween(s StepSpec) error {
	if s.Between == nil {
		return nil
	}
	if d, ok := faults.Lookup(s.Verb); !ok || d.On != faults.OnNodes || s.Target.Role != faults.RoleEach {
		return errors.New("between is the time from one node to the next: it needs the target each, and several nodes")
	}
	if *s.Between < 0 || *s.Between > maxStepTime {
		return errors.New("between must be from 0s to 24h")
	}
	return nil
}

// checkUsed returns an error if a spec with a built-in verb sets a field that the verb ignores. It detects this by
// comparing the given spec with the spec of the step that was made from it.
func checkUsed(given, made StepSpec) error {
	target := given.Target
	switch given.Verb {
	case verb.Choose:
		target = made.Target // choose accepts any target
	case verb.WaitOps:
		target.Account, target.Domain = "", "" // the history identifies streams by name only
	case verb.Start:
		// "all" means the same as no target.
		if target.Role == faults.RoleAll {
			target.Role = ""
		}
	}
	switch {
	case target.String() != made.Target.String():
		return fmt.Errorf("%s cannot have the target %s", given.Verb, given.Target)
	case given.Of != made.Of:
		return fmt.Errorf("%s cannot target the nodes of %s", given.Verb, given.Of)
	case given.For != made.For:
		return fmt.Errorf("%s has no duration", given.Verb)
	case len(given.Args) > 0 && len(made.Args) == 0:
		return fmt.Errorf("%s has no parameters", given.Verb)
	}
	return nil
}

// newLabel returns a default label for the i-th spec that no spec uses explicitly.
func (c *compiler) newLabel(i int, name string) string {
	label := fmt.Sprintf("fault-%d-%s", i+1, name)
	for slices.ContainsFunc(c.specs, func(s StepSpec) bool { return s.Label == label }) {
		label += "-2"
	}
	return label
}

// define registers a label, which must be valid and unique.
func (c *compiler) define(label string, l labelInfo) error {
	if !validLabel.MatchString(label) {
		return fmt.Errorf("%q cannot label a step: use up to 100 letters, digits, '.', '-' and '_'", label)
	}
	if _, taken := c.labels[label]; taken {
		return fmt.Errorf("two steps have the label %s", label)
	}
	c.labels[label] = l
	return nil
}

// fault compiles a fault or an operator action. It searches the later specs for a step that heals the fault.
func (c *compiler) fault(d faults.Definition, s StepSpec, later []StepSpec) ([]Step, error) {
	hasTarget := s.Target.Role != "" || len(s.Target.Nodes) > 0 || s.Target.Stream != ""
	if s.Of == "" && !hasTarget {
		s.Target.Role = d.DefaultTarget().Role
	}
	healedLater := slices.ContainsFunc(later, func(l StepSpec) bool { return l.Verb == verb.Heal && l.Of == s.Label })
	each := d.On == faults.OnNodes && s.Target.Role == faults.RoleEach
	switch instant := d.Has(faults.Instant); {
	case d.On == faults.OnApp: // the fault hits the user's application, not the cluster
		return c.appFault(s, healedLater)
	case instant && (s.For > 0 || healedLater):
		return nil, fmt.Errorf("%s is done once and stays done: it has no duration, and nothing heals it", d.Name)
	case healedLater && (s.For > 0 || each):
		return nil, fmt.Errorf("%s heals by itself, and a later step heals it too: choose one", s.Label)
	case s.Of != "" && d.On != faults.OnNodes:
		return nil, fmt.Errorf("%s does not act on nodes, so it cannot target the nodes of %s", d.Name, s.Of)
	}
	if _, err := d.Make(faults.Call{Target: s.Target, Args: s.Args}); err != nil { // only to validate the parameters
		return nil, err
	}
	if err := c.define(s.Label, labelInfo{hasNodes: d.On == faults.OnNodes, healable: healedLater}); err != nil {
		return nil, err
	}
	switch {
	case each:
		return []Step{eachStep(d, s)}, nil
	case healedLater:
		return []Step{actionStep(d, s)}, nil
	}
	return actionSteps(d, s), nil
}

// builtin compiles one of the engine's built-in verbs.
func (c *compiler) builtin(i int, s StepSpec) (Step, error) {
	switch s.Verb {
	case verb.Mark:
		if s.Label == "" {
			return Step{}, errors.New("a mark needs a label")
		}
		return Mark(s.Label), nil
	case verb.Choose:
		return Choose(s.Label, s.selector()), c.define(s.Label, labelInfo{hasNodes: true})
	case verb.Heal:
		if !c.labels[s.Of].healable {
			return Step{}, fmt.Errorf("no fault with the label %q is active", s.Of)
		}
		c.labels[s.Of] = labelInfo{hasNodes: true} // no longer healable
		return Heal(s.Of), nil
	}
	step, err := waitOrControl(s, cmp.Or(s.Label, fmt.Sprintf("step %d", i+1)))
	if err == nil && s.At != nil && s.Verb != verb.Wait {
		err = fmt.Errorf("%s waits for the steps before it, so it cannot have a time", s.Verb)
	}
	return step, err
}

// waitOrControl compiles the built-in verbs that neither define nor refer to a label. The argument when names the
// step in convergence records.
func waitOrControl(s StepSpec, when string) (Step, error) {
	switch s.Verb {
	case verb.Wait:
		return Hold(cmp.Or(s.Label, "wait"), time.Duration(s.For)), nil
	case verb.WaitOps:
		var n verb.Count
		if err := json.Unmarshal(s.Args, &n); err != nil || n.Count < 1 {
			return Step{}, fmt.Errorf("%s needs a count of 1 or more", s.Verb)
		}
		limit := cmp.Or(time.Duration(s.For), opsTimeout)
		// longer keeps the count and extends the timeout if the clients run at a reduced rate.
		step := moreOps(int64(n.Count), limit, longer)
		if s.Target.Stream != "" {
			step = moreWrites(s.Target.Stream, n.Count, limit, longer)
		}
		step.Spec.For = s.For
		return step, nil
	case verb.WaitHealthy:
		step := waitHealthy(cmp.Or(time.Duration(s.For), healthyTimeout))
		step.Spec.For = s.For
		return step, nil
	case verb.Converge:
		return Converge(when), nil
	case verb.Settle:
		return settleInPlan(when, time.Duration(s.For)), nil
	case verb.Start:
		if len(s.Target.Nodes) == 0 {
			return StartAll(), nil
		}
		return Start(time.Duration(s.For), s.Target.Nodes...), nil
	case verb.KillAll:
		return StopAll(syscall.SIGKILL), nil
	case verb.StopAll:
		return StopAll(syscall.SIGTERM), nil
	case verb.PauseClients:
		return PauseLoad(), nil
	case verb.ResumeClients:
		return ResumeLoad(), nil
	}
	return Step{}, fmt.Errorf("%q is no fault, no operator action and no verb of the engine", s.Verb)
}
