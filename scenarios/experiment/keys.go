package experiment

import (
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
)

// field is one key of a mapping.
type field struct {
	name, doc, words    string
	need, scalar, count bool   // see [File]
	single              bool   // the same
	file                string // what a parameter takes from the file that it names: text, path or config
	account             bool   // it names an account
	foreign             bool   // it is of a definition or of the JetStream API
	index               []int
	typ                 reflect.Type
	settings            reflect.Type // those of the JetStream API that a 'set' changes, or nil
}

// fields lists the keys of a type: those with a tag "yaml" in this package, and with "json" in
// others.
func fields(t reflect.Type) (all []field) {
	if t == nil {
		return nil
	}
	for _, f := range reflect.VisibleFields(t) {
		tag, own := f.Tag.Lookup("yaml")
		if !own {
			tag = f.Tag.Get("json")
		}
		name, option, _ := strings.Cut(tag, ",")
		if name == "-" && f.Name == "Domain" { // of a mirror or a source, see [external]
			name = "domain"
		}
		if name != "" && name != "-" {
			all = append(all, field{name: name, doc: f.Tag.Get("doc"), words: f.Tag.Get("words"),
				need: f.Tag.Get("need") != "", scalar: option == "scalar", count: option == "count",
				single: option == "single",
				file:   f.Tag.Get("file"), account: f.Tag.Get("account") != "", foreign: !own, index: f.Index, typ: f.Type})
		}
	}
	return all
}

func find(all []field, name string) (field, bool) {
	if at := slices.IndexFunc(all, func(f field) bool { return f.name == name }); at >= 0 {
		return all[at], true
	}
	return field{}, false
}

func names(all []field) (names []string) {
	for _, f := range all {
		names = append(names, f.name)
	}
	return names
}

// extensible is a mapping to which a definition adds keys.
type extensible interface {
	// variants returns the key that chooses the definition, and all definitions. If there is only one,
	// the key and its name are "".
	variants() (by string, all []variant)
	set(args, own object)
}

// variant is one definition.
type variant struct {
	name, doc string
	keys      reflect.Type // a struct; nil for none
	settings  reflect.Type // see [field]
}

// arguments are the values of the keys that a definition adds, as JSON has them.
type arguments struct {
	args object
	own  object // those of the mapping's own keys; it tells a zero from a key that is left out
}

func (a *arguments) set(args, own object) { a.args, a.own = args, own }

// The settings of the JetStream API.
var (
	streamSettings   = reflect.TypeOf(workload.Object{}.StreamConfig).Elem()
	consumerSettings = reflect.TypeOf(workload.Object{}.ConsumerConfig).Elem()
)

func (*Stream) variants() (string, []variant)   { return "", []variant{{keys: streamSettings}} }
func (*Exported) variants() (string, []variant) { return "", []variant{{keys: consumerSettings}} }

func (*Load) variants() (by string, all []variant) {
	for _, d := range load.All() {
		all = append(all, variant{name: d.Name, doc: d.Doc, keys: d.Params})
	}
	return "do", all
}

func (*Fault) variants() (string, []variant) { return "fault", append(faultVariants(), ownVerbs()...) }

func faultVariants() (all []variant) {
	for _, d := range faults.Definitions() {
		v := variant{name: d.Name, doc: d.Doc, keys: d.Params}
		switch d.On {
		case faults.OnStream:
			v.settings = streamSettings
		case faults.OnConsumer:
			v.settings = consumerSettings
		default:
		}
		all = append(all, v)
	}
	return all
}

// ownVerbs are the steps of the engine.
func ownVerbs() []variant {
	return []variant{
		{name: verb.Wait, doc: "does nothing for a time"},
		{name: verb.WaitOps, doc: "waits for more operations, or for more writes to a stream",
			keys: reflect.TypeFor[verb.Count]()},
		{name: verb.WaitHealthy, doc: "waits until every /healthz is 200"},
		{name: verb.Converge, doc: "waits until all replicas agree"},
		{name: verb.Settle, doc: "waits up to a time until all replicas agree, and goes on either way"},
		{name: verb.Choose, doc: "gives the nodes of its target a label"},
		{name: verb.Heal, doc: "ends the fault whose label is its target"},
		{name: verb.Mark, doc: "puts its label into the history"},
		{name: verb.KillAll, doc: "kills all nodes; they stay down until start"},
		{name: verb.StopAll, doc: "stops all nodes; they stay down until start"},
		{name: verb.Start, doc: "starts all nodes, or those of its target one after the other"},
		{name: verb.PauseClients, doc: "stops the test clients"},
		{name: verb.ResumeClients, doc: "lets them go on"},
	}
}
