// Package load is the catalogue of workloads. Scenarios, experiment files and exploration select
// workloads from it by name.
//
// A workload pairs test clients with claims. The clients, from package workload, only perform
// operations and record them in the run's history. A claim is a statement about that history, which
// a checker from package check verifies after the run.
//
//   - A [Definition] describes a workload: its name, its options and the kind of target that it
//     works on.
//   - A [Spec] is a plan's request for a workload, with a target and options.
//   - [Make] validates the specs against each other and against the rest of the plan (the
//     [Context]). It turns each spec into a [Load]: clients, extra steps and claims for one run.
//
// A workload normally creates its own stream or bucket. If the plan declares one of that name,
// called a user's stream here, most workloads can use it instead. Its limits, or the plan's
// operator actions, may then remove messages legitimately. [Load.Claims] adapts the affected claims
// or reports them as not checked, so that such a removal is not mistaken for data loss.
//
// Exploration runs many short simulations with random faults. It uses a light variant of each
// workload ([Definition.ExplorationSpecs]), and requires fewer operations for a claim to be conclusive
// ([Context.Exploring]).
//
// To add a workload, follow request.go and list it in definitions.
package load

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// A Spec selects and configures one workload of a plan.
type Spec struct {
	Do      string          `json:"do"`                // the name of a definition
	To      string          `json:"to,omitempty"`      // a stream, STREAM/consumer, a bucket or a subject
	Account string          `json:"account,omitempty"` // "" for the default account
	From    string          `json:"from,omitempty"`    // the cluster or node that clients connect to; "" for the hubs
	Args    json.RawMessage `json:"args,omitempty"`    // the definition's options
}

// Definition describes one workload.
type Definition struct {
	Name    string
	Former  string     // an older name that is still accepted; "" for none
	Doc     string     // what the clients do, and what is claimed
	To      TargetKind // what Spec.To names
	Default string     // the default for Spec.To; "" if a target is required
	// Params is the struct type of the workload's options. A field with its zero value gets the
	// default. The fields have these tags:
	//
	//   - json: the option's key
	//   - doc: its description in the manual
	//   - need: the option is required
	//   - max: the largest allowed number or duration
	//   - account: the value is an account name
	Params   reflect.Type
	Features []Feature // the NATS features that the workload tests
	Traits   Trait
	Outage   time.Duration // how long a fault must last for the claims to detect anything; 0 for no minimum

	// supportsServer reports whether the workload can run on a server. If nil, it runs on all servers.
	supportsServer func(cluster.Server) bool
	// acceptsUserStream is set if the workload can use a user's stream. The other workloads must create their
	// stream themselves, because they depend on its settings.
	acceptsUserStream bool
	// explorationSpecs is the result of [Definition.ExplorationSpecs]; nil means one spec with default options.
	explorationSpecs []Spec
	// example, if not nil, is the result of [Definition.Example].
	example  []Spec
	defaults reflect.Value // the default options, of type Params
	make     func(*specBuilder) (Load, error)
}

// A TargetKind is the kind of target that a workload works on.
type TargetKind string

// Kinds of targets.
const (
	ToNothing  TargetKind = ""
	ToStream   TargetKind = "stream"
	ToConsumer TargetKind = "STREAM/consumer"
	ToBucket   TargetKind = "bucket"
	ToStore    TargetKind = "object store"
	ToSubject  TargetKind = "subject"
	ToPrefix   TargetKind = "prefix of streams" // the clients create and delete streams with this prefix
)

// A Trait is a property of a workload that matters when choosing workloads and faults for a run.
type Trait uint

// Traits. A definition has any number of them.
const (
	// Optional marks a workload that exploration runs only when asked for it by name.
	Optional Trait = 1 << iota
	// ExpiresMessages marks a workload whose messages may expire after [MaxAge]. No clock may jump that far.
	ExpiresMessages
	// Unreplicated marks a workload whose stream sometimes has a single replica, so no node may lose
	// its data.
	Unreplicated
	// ReadOnly marks a read-only workload. Another workload or the plan must create its target.
	ReadOnly
)

// MaxAge is how long messages live in the streams of workloads with the trait [ExpiresMessages].
const MaxAge = 30 * time.Minute

// definitions builds the catalogue. The workloads that need membershipd come last.
func definitions() []Definition {
	return []Definition{
		publish(), keyValue(), workQueue(), appends(), purges(), objects(), consumers(), mirror(), rescale(), recreate(),
		core(), limits(), largeObjects(), fill(), orderedConsumer(), watch(), keyRemoval(), refusals(),
		interest(), priorityGroups(), schedule(), request(), consume(), jetStream(),
		seedFile(), settings(), permissions(), users(), logins(), controlAPI(), health(), expiry(), placement(),
		accessMatrix(),
	}
}

// The catalogue is built on first use. A variable initializer would be an initialization cycle,
// because the definitions refer to Lookup.
var (
	catalogueOnce sync.Once
	catalogue     []Definition
)

func cachedDefinitions() []Definition {
	catalogueOnce.Do(func() { catalogue = definitions() })
	return catalogue
}

// All returns the definitions of all workloads.
func All() []Definition { return slices.Clone(cachedDefinitions()) }

// Lookup finds a workload by its current or former name.
func Lookup(name string) (Definition, bool) {
	for i := range cachedDefinitions() {
		if d := &catalogue[i]; d.Name == name || d.Former != "" && d.Former == name {
			return *d, true
		}
	}
	return Definition{}, false
}

// Names returns the workloads that run on the given kind of server and need no objects from a plan.
// Exploration runs the usual workloads by default, and the optional ones only on request.
func Names(kind cluster.Kind) (usual, optional []string) {
	for _, d := range All() {
		if !d.RunsOn(kind) || d.To == ToConsumer {
			continue
		}
		if d.Has(Optional) {
			optional = append(optional, d.Name)
		} else {
			usual = append(usual, d.Name)
		}
	}
	return usual, optional
}

// Has reports whether the definition has a trait.
func (d Definition) Has(t Trait) bool { return d.Traits&t != 0 }

// RunsOn reports whether the workload runs on a server.
func (d Definition) RunsOn(kind cluster.Kind) bool {
	return d.supportsServer == nil || d.supportsServer(kind.Server())
}

// ExplorationSpecs returns the specs that exploration runs for this workload: a few clients, plus any readers
// or writers that go with them. The specs need no objects from a plan, and can be combined with the
// exploration specs of other definitions.
func (d Definition) ExplorationSpecs() []Spec {
	if d.To == ToConsumer { // the consumer would have to come from a plan
		return nil
	}
	if d.explorationSpecs == nil {
		return []Spec{{Do: d.Name}}
	}
	return slices.Clone(d.explorationSpecs)
}

// Example returns specs that run the workload, with default options where those suffice. The
// examples of different definitions can run together.
func (d Definition) Example() []Spec {
	if d.example != nil {
		return slices.Clone(d.example)
	}
	if d.Has(ReadOnly) || slices.ContainsFunc(d.Options(), func(o Option) bool { return o.Needed }) {
		return d.ExplorationSpecs()
	}
	return []Spec{{Do: d.Name}}
}

// Stream returns the name of the stream that backs the spec's target, or "" if there is none.
func (s Spec) Stream() string {
	d, _ := Lookup(s.Do)
	to := cmp.Or(s.To, d.Default)
	switch d.To {
	case ToStream, ToConsumer:
		stream, _, _ := strings.Cut(to, "/")
		return stream
	case ToBucket:
		return "KV_" + to
	case ToStore:
		return "OBJ_" + to
	}
	return ""
}
