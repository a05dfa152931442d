package engine

import (
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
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
	// Between is the time from one node of the role "each" to the next; nil waits for the node's return.
	Between *faults.Duration `json:"between,omitempty"`
}

// String is such as "kill on leader of ORDERS at 3s for 5s". It has no parameters: they may be
// secret.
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
	s.Args = encode(args)
	return s
}

// encode returns nil for what JSON cannot encode.
func encode(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	return b
}

// aimed returns the spec with the target of a selector. A scenario's own selector has none.
func (s StepSpec) aimed(on faults.Selector) StepSpec {
	if c, ok := on.(chosen); ok && !c.others {
		s.Of = c.name
	}
	s.Target = faults.TargetOf(on)
	return s
}

// Kinds of events, and the keys of their data.
const (
	kindPhase    = "phase"
	dataStep     = "step"
	kindTopology = "topology" // also its key
)

// begin shows and records that a step begins.
func (r *Run) begin(s Step) {
	if s.Kind != KindMark { // a mark takes no time
		r.setStep(s)
	}
	e := history.Event{Kind: kindPhase, Name: s.Name}
	if s.Spec.Verb != "" {
		public, _ := s.Spec.Public()
		e.Data = map[string]any{dataStep: string(encode(public))} // a text keeps large numbers exact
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

// Public returns the spec without the parameters that come from a user's files or configuration, and
// their keys.
func (s StepSpec) Public() (public StepSpec, withheld []string) {
	d, ok := faults.Lookup(s.Verb)
	var args map[string]json.RawMessage
	if !ok || d.Params == nil || json.Unmarshal(s.Args, &args) != nil {
		return s, nil
	}
	for _, f := range reflect.VisibleFields(d.Params) {
		key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if args[key] != nil && f.Tag.Get("file")+f.Tag.Get("secret") != "" {
			delete(args, key)
			withheld = append(withheld, key)
		}
	}
	if withheld == nil {
		return s, nil
	}
	return s.WithArgs(args), withheld
}

// RecordedStep returns the step that begins with an event of a history. ok is false for any other
// event. The verb is "" for a scenario's own step, and in histories of earlier releases.
func RecordedStep(e history.Event) (spec StepSpec, ok bool) {
	if e.Kind != kindPhase {
		return StepSpec{}, false
	}
	if text, _ := e.Data[dataStep].(string); json.Unmarshal([]byte(text), &spec) != nil {
		return StepSpec{}, true
	}
	return spec, true
}

// recordTopology records the scenario's topology, if it has one, without the nodes' configurations.
func (r *Run) recordTopology() {
	t := r.Scenario.Topology
	if t.Clusters = slices.Clone(t.Clusters); len(t.Clusters) == 0 {
		return
	}
	for i, site := range t.Clusters {
		t.Clusters[i].Nodes = slices.Clone(site.Nodes)
		for k := range site.Nodes {
			t.Clusters[i].Nodes[k].Config = nil
		}
	}
	r.Rec.Event(history.Event{Kind: kindTopology, Name: kindTopology,
		Data: map[string]any{kindTopology: string(encode(t))}})
}

// RecordedTopology returns the topology of a run. It is the zero value if the scenario had none.
func RecordedTopology(h *history.History) (t cluster.Topology) {
	for _, e := range h.Events {
		if text, ok := e.Data[kindTopology].(string); ok && json.Unmarshal([]byte(text), &t) == nil {
			return t
		}
	}
	return cluster.Topology{}
}
