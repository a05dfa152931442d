package faults

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// Definition describes one fault or operator action of the catalogue.
type Definition struct {
	Name       string // "kill"
	Group      string // process, network, disk, clock, resources or operator
	Doc        string // what it does, in one sentence
	Mechanism  string // how it is made
	MinVictims int    // the fewest nodes that it needs
	// New makes it with its default parameters. It is nil for one that needs more than nodes.
	New Constructor

	On     Object // what its target names
	Traits Trait
	// Params is the struct of its parameters; nil for none. The tags of its fields are "json" for the key,
	// "doc", "need" for one without a default, and "file" for one whose content a file names.
	Params reflect.Type
	// Make makes it for one step. It returns an error for parameters that are not valid.
	Make func(Call) (Fault, error)
}

// Object is a kind of target.
type Object string

// Kinds of targets.
const (
	OnNodes    Object = ""
	OnStream   Object = "stream"
	OnConsumer Object = "consumer"
	OnGroup    Object = "group" // the Raft group of a stream, of a consumer, or the meta group
	OnAccount  Object = "account"
)

// Trait is something that planners and claims must know about a fault.
type Trait uint

// Traits. A definition has any number of them.
const (
	EndsProcess Trait = 1 << iota // the daemon exits, or had exited
	LosesData                     // what the node had stored and synced is lost or damaged
	MovesClock
	Instant     // it is done once and stays done: it has no duration, and nothing heals it
	NeedsSystem // it needs a user of the system account
)

// Has reports whether the definition has a trait.
func (d Definition) Has(t Trait) bool { return d.Traits&t != 0 }

// Needs lists the capabilities that a backend must have.
func (d Definition) Needs() []cluster.Capability { return d.New().Needs() }

// Call is what a step gives to a definition.
type Call struct {
	Target  Target
	Victims []cluster.NodeID // that Target selected; nil unless the definition is on nodes
	Args    json.RawMessage  // an object with the keys of Params; nil for the defaults
	Seed    uint64           // for random choices
}

// Duration is a parameter that JSON has as "1.5s".
type Duration time.Duration

func (d Duration) String() string { return time.Duration(d).String() }

// MarshalText writes "1.5s".
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText reads what MarshalText writes.
func (d *Duration) UnmarshalText(b []byte) error {
	parsed, err := time.ParseDuration(string(b))
	*d = Duration(parsed)
	return err
}

// withParams completes a definition whose parameters are a P. A step's arguments replace defaults.
func withParams[P any](d Definition, defaults P, build func(P, Call) (Fault, error)) Definition {
	d.Params = reflect.TypeFor[P]()
	d.Make = func(c Call) (Fault, error) {
		p := defaults
		if len(c.Args) > 0 {
			args := json.NewDecoder(bytes.NewReader(c.Args))
			args.DisallowUnknownFields()
			if err := args.Decode(&p); err != nil {
				return nil, fmt.Errorf("read the parameters of %s: %w", d.Name, err)
			}
		}
		return build(p, c)
	}
	return d
}

// fixed defines a fault on nodes that has no parameters.
func fixed(name, group, doc, mechanism string, minVictims int, fault Constructor) Definition {
	d := Definition{Name: name, Group: group, Doc: doc, Mechanism: mechanism, MinVictims: minVictims, New: fault}
	return withParams(d, struct{}{}, func(_ struct{}, c Call) (Fault, error) { return fault(c.Victims...), nil })
}
