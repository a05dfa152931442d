package faults

import (
	"encoding/json"
	"reflect"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the entries of the fault catalogue. A step of a test plan names a fault or an
// operator action, a target and parameters. The Definition with that name turns the step into a
// Fault, which acts on the victims, the nodes that the target selects. The daemon is the server
// process of a node.

// Definition describes one fault or operator action of the catalogue.
type Definition struct {
	Name       string // "kill"
	Group      string // process, network, disk, clock, resources, operator or application
	Doc        string // what it does, in one sentence
	Mechanism  string // how it is implemented
	MinVictims int    // the minimum number of victims
	// New creates the fault from its victims alone, with the default parameters. Only the entries
	// of [Catalogue], which need nothing but nodes of one cluster, have it. Make works for all.
	New Constructor

	On     Object // the kind of target that it takes
	Traits Trait
	// Params is the struct type of the parameters. Its fields use these tags:
	//
	//	json    the parameter's key
	//	doc     its description
	//	need    the parameter is required
	//	file    the step gives the name of a file
	//	secret  the value is withheld from the public form of a step
	//	wait    the value is a waiting time, which a dry run shows
	Params reflect.Type
	// Make creates the fault for one step. It returns an error if the parameters are invalid.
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

// Trait is a bit set of the properties of a fault that planners and checkers depend on.
type Trait uint

// Traits. A definition has any number of them.
const (
	EndsProcess Trait = 1 << iota // the daemon exits, or must already have exited
	LosesData                     // data that the node had synced is lost or corrupted
	MovesClock                    // the daemon's clock is changed
	Instant                       // a one-time change that has no duration and is never healed

	traitWholeCluster  // the default target is all nodes
	traitKills         // the daemon gets no time to save its state
	traitCutsPower     // unsynced data may be lost
	traitFailsDisk     // reads, writes or syncs fail, and the daemon may exit
	traitDropsReplicas // the cluster continues without the node's data, although it is intact
)

// Has reports whether the definition has any of the traits in t.
func (d Definition) Has(t Trait) bool { return d.Traits&t != 0 }

// Needs lists the capabilities that a backend (what runs the nodes, such as containers or the
// simulation) must have for the default parameters.
func (d Definition) Needs() []cluster.Capability {
	if d.New != nil {
		return d.New().Needs()
	}
	return d.NeedsFor(Target{}, nil)
}

// NeedsFor lists the capabilities that a backend must have for one step. It returns nil if the
// step's parameters are invalid.
func (d Definition) NeedsFor(target Target, args json.RawMessage) []cluster.Capability {
	f, err := d.Make(Call{Target: target, Args: args})
	if err != nil {
		return nil
	}
	return f.Needs()
}

// Parameter describes one parameter of a step.
type Parameter struct {
	Name     string `json:"name"`
	Doc      string `json:"doc"`
	Default  string `json:"default,omitempty"` // as written in a step; "" if there is none or Doc describes it
	Required bool   `json:"required,omitempty"`
}

// Parameters lists the parameters that a step accepts.
func (d Definition) Parameters() []Parameter { return slices.Clone(d.parameters) }

// Call holds the inputs from which a [Definition] creates the fault for one step.
type Call struct {
	Target  Target
	Victims []cluster.NodeID // the nodes that Target selected; nil unless the definition is OnNodes
	Args    json.RawMessage  // an object with the keys of Params; nil for the defaults
	Seed    uint64           // for random choices
	// Operator is used by operator actions. If it is nil, an action can be created and validated
	// but not performed.
	Operator *Operator
}

// Duration is a time.Duration parameter that is encoded as a string such as "1.5s".
type Duration time.Duration

func (d Duration) String() string { return time.Duration(d).String() }

// MarshalText formats d as a string such as "1.5s".
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText parses a duration such as "1.5s" or "14d".
func (d *Duration) UnmarshalText(b []byte) error {
	parsed, err := spelling.ParseDuration(string(b))
	*d = Duration(parsed)
	return err
}
