package script

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
)

// This file validates a script, a fixed list of requests, waits and faults, before it runs. A step may state the
// answer that it must get, its want, in two forms: [Step.Want] is a one-line summary of the answer, and [Step.Expect]
// tests single fields or the error. A label names a fault, so that a later Heal step can end it.

// A StepError explains why a step is invalid. Number counts from 1, and Line is [Step.Line].
type StepError struct {
	Number, Line int
	Err          error
}

func (e *StepError) Error() string {
	return fmt.Sprintf("%s of the script: %v", Step{Line: e.Line}.Position(e.Number), e.Err)
}

func (e *StepError) Unwrap() error { return e.Err }

// Check returns an error if the script cannot run on topology t. An error in a step is a [*StepError].
func (s Script) Check(t cluster.Topology) error {
	if n := len(s.Steps); n == 0 || n+len(s.Audit) > MaxSteps {
		return fmt.Errorf("a script must have 1 to %d steps", MaxSteps)
	}
	active := map[string]bool{}
	// s.Audit documents the requests of a failed run's final audit. They are not run, but must be valid too.
	for i, step := range slices.Concat(s.Steps, s.Audit) {
		if err := step.check(t, active); err != nil {
			return &StepError{Number: i + 1, Line: step.Line, Err: err}
		}
		if err := s.checkSubscribed(i, step); err != nil {
			return &StepError{Number: i + 1, Line: step.Line, Err: err}
		}
	}
	return nil
}

// check validates one step. active has an entry for each fault label used so far, which is true until the fault is
// healed; check updates it.
func (s Step) check(t cluster.Topology, active map[string]bool) error {
	if err := s.checkWant(); err != nil {
		return err
	}
	label := s.Fault.Label
	switch s.Do {
	case Request, Send, Subscribe, Unsubscribe, Received:
		timeout, _ := Awaits(Message(s.Subject, nil, s.Data, 0)) // includes a pull's expiry
		// The limit is for steps that a person wrote, not for those that were recorded from a run.
		if s.IsHandwritten() && timeout > time.Duration(maxWait) {
			return fmt.Errorf("the request would wait for more than the limit of %v: lower 'expires'", maxWait)
		}
		if _, exists := t.Node(cluster.NodeID(s.Node)); s.Node != "" && !exists {
			return fmt.Errorf("no node is called %q", s.Node)
		}
		if s.Subject == "" || s.Padding < 0 || s.Padding > maxPadding {
			return fmt.Errorf("the step needs a subject, and at most %d bytes of padding", maxPadding)
		}
	case Wait, Converge:
		if s.For < 0 || s.For > maxWait {
			return fmt.Errorf("a wait must be between 0s and %v", maxWait)
		}
	case Intact:
		if s.Stream == "" {
			return errors.New("the step needs a stream")
		}
	case Fault:
		d, known := faults.Lookup(s.Fault.Verb)
		if _, taken := active[label]; !known || taken || label == "" {
			return fmt.Errorf("%q must be a known fault with a unique label; 'chaos list --faults' names the faults",
				s.Fault.Verb)
		}
		if s.Fault.At != nil || s.Fault.For != 0 || s.Fault.Of != "" {
			return errors.New("a fault in a script cannot have 'at', 'for' or 'of': use the steps wait and heal")
		}
		active[label] = !d.Has(faults.Instant) // a one-time action cannot be healed
		return d.Check(s.Fault.Target, s.Fault.Args, t)
	case Heal:
		if !active[label] {
			return fmt.Errorf("no fault with the label %q is active", label)
		}
		active[label] = false
	default:
		return fmt.Errorf("unknown kind of step %q", s.Do)
	}
	return nil
}

// wantedTypes are the types that a wanted value may have. [TypeNested] occurs only in answers.
var wantedTypes = []ValueType{TypeAbsent, TypeBool, TypeNumber, TypeDuration, TypeTime, TypeText, TypeBinary,
	TypeUntyped}

// checkWant validates the step's Want and Expect.
func (s Step) checkWant() error {
	// A snapshot, a restore and a message of a fast batch, which has its own Reply subject, are exchanges of several
	// messages, with no single answer to compare.
	transfers := s.Call().API == Snapshot || s.Call().API == Restore
	hasAnswer := s.Do == Request && s.Reply == "" && !transfers
	switch {
	case s.Do == Received && s.Expect == nil:
		return errors.New("'received' needs a 'want'")
	case s.HasWant() && !hasAnswer && s.Do != Received:
		return errors.New("this step has no plain answer to compare with 'want': remove 'want'")
	case s.HasWant() && s.Async && s.IsReadOnly():
		return errors.New("a read with 'want' cannot be async")
	case s.Expect == nil:
		return nil
	case s.Want != "":
		return errors.New("a step has 'want' or 'expect', not both")
	case s.Expect.Within > time.Duration(maxWait):
		return fmt.Errorf("'within' exceeds the limit of %v", maxWait)
	}
	for _, f := range s.Expect.Fields {
		if slices.ContainsFunc(f.Want, func(v Value) bool { return !slices.Contains(wantedTypes, v.Type) }) {
			return fmt.Errorf("%s wants a value of an unknown type; the types are %q", f.Path, wantedTypes)
		}
		// Rat is nil for a value that cannot be compared as a number.
		isLimit := (f.Test == AtLeast || f.Test == AtMost) && len(f.Want) == 1 && f.Want[0].Rat() != nil
		if f.Test != "" && f.Test != Not && !isLimit {
			return fmt.Errorf("%s cannot be %s %s: at_least and at_most take a number", f.Path, f.Test, f.Want)
		}
	}
	return nil
}
