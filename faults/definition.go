package faults

import (
	"encoding/json"
	"reflect"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/spelling"
)

// Definition describes one fault or operator action of the catalogue.
type Definition struct {
	Name       string // "kill"
	Group      string // process, network, disk, clock, resources, operator or application
	Doc        string // what it does, in one sentence
	Mechanism  string // how it is made
	MinVictims int    // the fewest nodes that it needs
	// New makes it with its default parameters. Only the entries of [Catalogue] have it.
	New Constructor

	On     Object // what its target names
	Traits Trait
	// Params is the struct of its parameters; nil for none. The tags of its fields are "json" for the key,
	// "doc", "need" for one without a default, "file" for one whose content a file names, and "wait" for a time
	// that a dry run shows.
	Params reflect.Type
	// Make makes it for one step. It returns an error for parameters that are not valid.
	Make func(Call) (Fault, error)

	parameters []Parameter
}

// GroupOperator is the group of all operator actions.
const GroupOperator = "operator"

// Object is a kind of target.
type Object string

// Kinds of targets.
const (
	OnNodes    Object = ""
	OnStream   Object = "stream"
	OnConsumer Object = "consumer"
	OnGroup    Object = "group" // the Raft group of a stream, of a consumer, or the meta group
	OnAccount  Object = "account"
	OnApp      Object = "application"
)

// Trait is something that planners and claims must know about a fault.
type Trait uint

// Traits. A definition has any number of them.
const (
	EndsProcess Trait = 1 << iota // the daemon exits, or had exited
	LosesData                     // what the node had stored and synced is lost or damaged
	MovesClock
	Instant // it is done once and stays done: it has no duration, and nothing heals it

	wholeCluster  // a step without a target aims at all nodes
	kills         // the daemon gets no time to save its state
	cutsPower     // what the node had not synced may be lost
	failsDisk     // reads, writes or syncs fail, and the daemon may give up
	dropsReplicas // the cluster goes on without the node's own data, although that is sound
)

// Has reports whether the definition has a trait.
func (d Definition) Has(t Trait) bool { return d.Traits&t != 0 }

// Needs lists the capabilities that a backend must have for the default parameters.
func (d Definition) Needs() []cluster.Capability {
	if d.New != nil {
		return d.New().Needs()
	}
	return d.NeedsFor(Target{}, nil)
}

// NeedsFor lists the capabilities that a backend must have for one step. It is empty for a step
// that [Definition.Check] refuses.
func (d Definition) NeedsFor(target Target, args json.RawMessage) []cluster.Capability {
	f, err := d.Make(Call{Target: target, Args: args})
	if err != nil {
		return nil
	}
	return f.Needs()
}

// Parameter describes one key of a step.
type Parameter struct {
	Name     string `json:"name"`
	Doc      string `json:"doc"`
	Default  string `json:"default,omitempty"` // as a file has it; "" if Doc tells, or there is none
	Required bool   `json:"required,omitempty"`
}

// Parameters lists the keys that a step takes.
func (d Definition) Parameters() []Parameter { return slices.Clone(d.parameters) }

// Call is what a step gives to a definition.
type Call struct {
	Target  Target
	Victims []cluster.NodeID // that Target selected; nil unless the definition is on nodes
	Args    json.RawMessage  // an object with the keys of Params; nil for the defaults
	Seed    uint64           // for random choices
	// Operator is for operator actions. Without one they can be made and checked, but not performed.
	Operator *Operator
}

// Duration is a parameter that JSON has as "1.5s".
type Duration time.Duration

func (d Duration) String() string { return time.Duration(d).String() }

// MarshalText writes "1.5s".
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText reads what MarshalText writes.
func (d *Duration) UnmarshalText(b []byte) error {
	parsed, err := spelling.ParseDuration(string(b))
	*d = Duration(parsed)
	return err
}
