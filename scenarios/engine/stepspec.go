package engine

import (
	"encoding/json"

	"github.com/unibus/unibus/faults"
)

// StepSpec is a step as data: a verb, a target, parameters and a time.
type StepSpec struct {
	// Verb is a fault or an operator action of [faults.Catalogue], or one of the engine's own.
	Verb   string          `json:"verb"`
	Label  string          `json:"label,omitempty"` // names the step in the history, and for later steps
	Target faults.Target   `json:"target,omitzero"`
	Args   json.RawMessage `json:"args,omitempty"` // see [faults.Definition.Params]

	// At is the time from the start of the faults; nil means after the step before.
	At  *faults.Duration `json:"at,omitempty"`
	For faults.Duration  `json:"for,omitempty"` // how long a fault is in force, or a wait lasts
}
