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

// This file defines the data form of a step, and how steps and the topology are recorded in the history (the
// run's event log) and read from it again. A Step is the executable form: a function Do together with its spec. A
// selector picks nodes when the step runs; Chosen(label) selects the nodes of an earlier step.

// A StepSpec describes a step as data: a verb, a target, parameters and timing. See [Compile].
type StepSpec struct {
	// Verb is a fault or operator action known to [faults.Lookup], or one of the engine's built-in verbs.
	Verb   string        `json:"verb"`
	Label  string        `json:"label,omitempty"` // identifies the step in the history and to later steps
	Target faults.Target `json:"target,omitzero"`
	// Of is the label of an earlier step. This step targets the same nodes or, if Verb is heal, heals that step's
	// fault.
	Of   string          `json:"of,omitempty"`
	Args json.RawMessage `json:"args,omitempty"` // see [faults.Definition.Params]

	// At is the step's start time on a timeline. Consecutive steps with At form one timeline, which starts when the
	// preceding step has ended, and they may overlap. A step without At waits for all earlier steps.
	At  *faults.Duration `json:"at,omitempty"`
	For faults.Duration  `json:"for,omitempty"` // how long a fault stays active, or a wait lasts
	// Between is the pause between two nodes with the role "each". If it is nil, the step waits for each node to
	// recover.
	Between *faults.Duration `json:"between,omitempty"`
}

// String returns a description such as "kill on leader of ORDERS at 3s for 5s". It omits the parameters, which may
// contain secrets.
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

// As returns a copy of the step with the given spec, which describes the step in the history and in exports.
func (s Step) As(spec StepSpec) Step {
	s.Spec = spec
	return s
}

// WithArgs returns a copy of the spec with args as its parameters. The value must be encodable as JSON.
func (s StepSpec) WithArgs(args any) StepSpec {
	s.Args = encode(args)
	return s
}

// encode returns v as JSON, or nil if v cannot be encoded.
func encode(v any) json.RawMessage {
	b, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	return b
}

// withTarget returns a copy of the spec that targets the selector's nodes. The target stays empty for a custom
// selector, which cannot be expressed as data.
func (s StepSpec) withTarget(on faults.Selector) StepSpec {
	if c, ok := on.(chosen); ok && !c.others { // others means all nodes except the chosen ones
		s.Of = c.name
	}
	s.Target = faults.TargetOf(on)
	return s
}

// Event kinds and Event.Data keys.
const (
	kindPhase    = "phase"
	dataStep     = "step"
	kindTopology = "topology" // used both as a kind and as a key
)

// recordStepStart reports the start of a step to the progress display, and records it in the history.
func (r *Run) recordStepStart(s Step) {
	if s.Kind != KindMark { // a mark takes no time
		r.setStep(s)
	}
	e := history.Event{Kind: kindPhase, Name: s.Name}
	if s.Spec.Verb != "" {
		public, _ := s.Spec.Public()
		e.Data = map[string]any{dataStep: string(encode(public))} // a string keeps large numbers exact
	}
	r.Rec.Event(e)
}

// runSubsteps runs steps as part of another step, and stops at the first error.
func (r *Run) runSubsteps(ctx context.Context, steps ...Step) error {
	for _, s := range steps {
		r.recordStepStart(s)
		if err := s.Do(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// Public returns a copy of the spec that is safe to record, and the keys of the parameters that it left out. These
// are the parameters tagged "file" or "secret", whose values come from a user's files or configuration.
func (s StepSpec) Public() (public StepSpec, withheld []string) {
	d, ok := faults.Lookup(s.Verb)
	var args map[string]json.RawMessage
	if !ok || d.Params == nil || json.Unmarshal(s.Args, &args) != nil {
		return s, nil
	}
	for _, f := range reflect.VisibleFields(d.Params) {
		key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		sensitive := f.Tag.Get("file") != "" || f.Tag.Get("secret") != ""
		if args[key] != nil && sensitive {
			delete(args, key)
			withheld = append(withheld, key)
		}
	}
	if withheld == nil {
		return s, nil
	}
	return s.WithArgs(args), withheld
}

// RecordedStep returns the spec of the step whose start the event records. For any other event, ok is false. The
// verb is "" for a step made with [Do], and in histories from older releases.
func RecordedStep(e history.Event) (spec StepSpec, ok bool) {
	if e.Kind != kindPhase {
		return StepSpec{}, false
	}
	if text, _ := e.Data[dataStep].(string); json.Unmarshal([]byte(text), &spec) != nil {
		return StepSpec{}, true
	}
	return spec, true
}

// recordTopology records the scenario's topology, if it has one. It leaves out the nodes' server configurations.
func (r *Run) recordTopology() {
	t := r.Scenario.Topology
	if len(t.Clusters) == 0 {
		return
	}
	t.Clusters = slices.Clone(t.Clusters)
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
