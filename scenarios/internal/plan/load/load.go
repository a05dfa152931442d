// Package load is the list of workloads. Each definition has its clients and the claims about them.
// Scenarios, experiment files and exploration choose from it by name.
//
//	Spec ── Make ──> Load: clients, steps and claims
//
// Package workload has the clients, which only record. Package check has the checkers, which judge.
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

// Spec is one workload of a plan, as data.
type Spec struct {
	Do      string          `json:"do"`                // the name of a definition
	To      string          `json:"to,omitempty"`      // a stream, STREAM/consumer, a bucket or a subject
	Account string          `json:"account,omitempty"` // "" for the usual one
	From    string          `json:"from,omitempty"`    // the cluster or node that clients connect to; "" for the hubs
	Args    json.RawMessage `json:"args,omitempty"`    // the definition's options
}

// Definition describes one workload.
type Definition struct {
	Name    string
	Former  string // another name that means the same; "" for none
	Doc     string // what the clients do, and what is claimed
	To      Object // what Spec.To names
	Default string // of Spec.To; "" if it must be given
	// Params is the struct of its options. The tags of its fields are "json" for the key, "doc", "need"
	// for one without a default, "max" for the largest number, and "account" for the name of one. A zero
	// value means the default.
	Params   reflect.Type
	Features []Feature // of NATS, that it tests
	Traits   Trait
	Outage   time.Duration // how long faults must last for its claims to see something; 0 for any time

	// needs reports whether it runs on a server; nil for all.
	needs func(cluster.Server) bool
	// adopts is set if it can work on a stream of the user's. Others need settings of their own.
	adopts bool
	// light is what exploration runs under this name; nil for the defaults.
	light []Spec
	// example replaces the defaults in [Definition.Example]; nil keeps them.
	example  []Spec
	defaults reflect.Value // a Params
	make     func(*call) (Load, error)
}

// Object is what a workload works on.
type Object string

// Kinds of objects.
const (
	ToNothing  Object = ""
	ToStream   Object = "stream"
	ToConsumer Object = "STREAM/consumer"
	ToBucket   Object = "bucket"
	ToStore    Object = "object store"
	ToSubject  Object = "subject"
	ToPrefix   Object = "prefix of streams" // that the clients create and delete
)

// Trait is something that planners must know about a workload.
type Trait uint

// Traits. A definition has any number of them.
const (
	// Optional is for a workload that exploration runs only when it is named.
	Optional Trait = 1 << iota
	// Ages is for one whose messages may expire after [MaxAge]. No clock may jump that far.
	Ages
	// Unreplicated is for one whose stream has one replica at times. No node may lose its data.
	Unreplicated
	// Reads is for one that only reads. Another workload, or the plan, must create its target.
	Reads
)

// MaxAge is how long messages live in the streams of workloads with the trait [Ages].
const MaxAge = 30 * time.Minute

// definitions is the list. Those for membershipd alone come last.
func definitions() []Definition {
	return []Definition{
		publish(), keyValue(), workQueue(), appends(), purges(), objects(), consumers(), mirror(), rescale(), recreate(),
		core(), limits(), largeObjects(), fill(), orderedConsumer(), watch(), keyRemoval(), refusals(),
		interest(), priorityGroups(), schedule(), request(), consume(), jetStream(),
		seedFile(), settings(), permissions(), users(), logins(), controlAPI(), health(), expiry(), placement(),
		accessMatrix(),
	}
}

// The list is made once: specs look each other up.
var (
	listOnce sync.Once
	list     []Definition
)

func listed() []Definition {
	listOnce.Do(func() { list = definitions() })
	return list
}

// All lists the workloads.
func All() []Definition { return slices.Clone(listed()) }

// Lookup finds a workload by its name, or by its former one.
func Lookup(name string) (Definition, bool) {
	for i := range listed() {
		if d := &list[i]; d.Name == name || d.Former != "" && d.Former == name {
			return *d, true
		}
	}
	return Definition{}, false
}

// Names lists the workloads that run on a server without objects of a plan. Exploration runs the optional
// ones only when they are named.
func Names(kind cluster.Kind) (usual, optional []string) {
	for _, d := range All() {
		switch {
		case !d.RunsOn(kind), d.To == ToConsumer:
		case d.Has(Optional):
			optional = append(optional, d.Name)
		default:
			usual = append(usual, d.Name)
		}
	}
	return usual, optional
}

// Has reports whether the definition has a trait.
func (d Definition) Has(t Trait) bool { return d.Traits&t != 0 }

// RunsOn reports whether the workload runs on a server.
func (d Definition) RunsOn(kind cluster.Kind) bool { return d.needs == nil || d.needs(kind.Server()) }

// Light returns what exploration runs under this name: few clients, and those that read behind them.
// The specs need no objects. Those of different definitions can run together.
func (d Definition) Light() []Spec {
	if d.To == ToConsumer { // only a plan has one
		return nil
	}
	if d.light == nil {
		return []Spec{{Do: d.Name}}
	}
	return slices.Clone(d.light)
}

// Example returns specs that run the workload with its defaults where they are enough. Those of
// different definitions can run together.
func (d Definition) Example() []Spec {
	if d.example != nil {
		return slices.Clone(d.example)
	}
	if d.Has(Reads) || slices.ContainsFunc(d.Options(), func(o Option) bool { return o.Needed }) {
		return d.Light()
	}
	return []Spec{{Do: d.Name}}
}

// Stream returns the stream behind the spec's target, or "" if it has none.
func (s Spec) Stream() string {
	d, _ := Lookup(s.Do)
	return d.stream(s.To)
}

func (d Definition) stream(to string) string {
	switch to = cmp.Or(to, d.Default); d.To {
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
