package engine

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
)

// StepSpec is a step as data: a verb, a target, parameters and a time. See [Compile].
type StepSpec struct {
	// Verb is a fault or an operator action that [faults.Lookup] finds, or one of the engine's own.
	Verb   string        `json:"verb"`
	Label  string        `json:"label,omitempty"` // names the step in the history, and for later steps
	Target faults.Target `json:"target,omitzero"`
	// Of is the label of an earlier step. This one aims at the nodes that it hit, or heals it.
	Of   string          `json:"of,omitempty"`
	Args json.RawMessage `json:"args,omitempty"` // see [faults.Definition.Params]

	// At puts the step on a time line with its neighbours that have one. The line begins when the step
	// before them has ended. A step without At waits for all steps before it.
	At  *faults.Duration `json:"at,omitempty"`
	For faults.Duration  `json:"for,omitempty"` // how long a fault is in force, or a wait lasts
}

// String is such as "kill on leader of ORDERS at 3s for 5s". It has no parameters: they may be secret.
func (s StepSpec) String() string {
	text := s.Verb
	if s.Of != "" {
		text += " on " + Chosen(s.Of).Name()
	} else if target := s.Target.String(); target != "" {
		text += " on " + target
	}
	if s.At != nil {
		text += " at " + s.At.String()
	}
	if s.For > 0 {
		text += " for " + s.For.String()
	}
	return text
}

// As returns the step with a description of what it does, for the history and for exports.
func (s Step) As(spec StepSpec) Step {
	s.Spec = spec
	return s
}

// WithArgs returns the spec with parameters. They must be a value that JSON can encode.
func (s StepSpec) WithArgs(args any) StepSpec {
	s.Args, _ = json.Marshal(args) //nolint:errchkjson // see above
	return s
}

// aimed returns the spec with the target of a selector. A scenario's own selector has none.
func (s StepSpec) aimed(on faults.Selector) StepSpec {
	if c, ok := on.(chosen); ok && !c.others {
		s.Of = c.name
	}
	s.Target = faults.TargetOf(on)
	return s
}

// Kind and key of the event that begins a step.
const (
	kindPhase = "phase"
	dataStep  = "step"
)

// begin shows and records that a step begins.
func (r *Run) begin(s Step) {
	if s.Kind != KindMark { // a mark takes no time
		r.setStep(s)
	}
	e := history.Event{Kind: kindPhase, Name: s.Name}
	if s.Spec.Verb != "" {
		var spec map[string]any // as it is after a round trip
		if err := recode(s.Spec.withoutSecrets(), &spec); err != nil {
			r.fail("record the step "+s.Name, err)
		}
		e.Data = map[string]any{dataStep: spec}
	}
	r.Rec.Event(e)
}

// play runs steps as a part of another step.
func (r *Run) play(ctx context.Context, steps ...Step) error {
	for _, s := range steps {
		r.begin(s)
		if err := s.Do(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// withoutSecrets drops the parameters that come from a user's files or configuration.
func (s StepSpec) withoutSecrets() StepSpec {
	d, ok := faults.Lookup(s.Verb)
	var args map[string]json.RawMessage
	if !ok || d.Params == nil || json.Unmarshal(s.Args, &args) != nil {
		return s
	}
	for _, f := range reflect.VisibleFields(d.Params) {
		if f.Tag.Get("file") != "" || f.Tag.Get("secret") != "" {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			maps.DeleteFunc(args, func(key string, _ json.RawMessage) bool { return strings.EqualFold(key, name) })
		}
	}
	return s.WithArgs(args)
}

// RecordedStep returns the step that begins with an event of a history. ok is false for any other
// event. The verb is "" for a scenario's own step, and in histories of earlier releases.
func RecordedStep(e history.Event) (spec StepSpec, ok bool) {
	if e.Kind != kindPhase {
		return StepSpec{}, false
	}
	if recode(e.Data[dataStep], &spec) != nil {
		return StepSpec{}, true
	}
	return spec, true
}

func recode(from, to any) error {
	b, err := json.Marshal(from)
	if err != nil {
		return fmt.Errorf("encode: %w", err)
	}
	return json.Unmarshal(b, to)
}
