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

// This file derives the keys that an experiment file (YAML) may have from Go struct tags. The decoder and the JSON
// schema both use the result, so they cannot disagree. Some mappings have further keys that depend on one of their
// values: {fault: kill} accepts the parameters of the kill fault.

// A field describes one key of a YAML mapping. It is derived from the tags of a struct field.
type field struct {
	name, doc, vocabularyName string // the key, its description, and the name of its vocabulary
	required                  bool
	scalarShorthand           bool   // a scalar in place of the mapping is this key's value: "streams: [orders.json]"
	acceptsCount              bool   // a number may stand for a list of that many entries, as in "leafs: 2"
	acceptsSingle             bool   // one entry may stand for a list of one
	fileUse                   string // if the value names a file, what to take from it: text, path or config
	namesAccount              bool   // the value names an account
	hasJSONTag                bool   // the key has a "json" tag: it belongs to a fault, a workload or the JetStream API
	index                     []int  // for reflect.Value.FieldByIndex
	typ                       reflect.Type
	settingsType              reflect.Type // for a 'set' key, the JetStream configuration that it changes; otherwise nil
}

// fieldsOf returns the keys of struct type t, which may be nil. A key's name comes from its "yaml" tag, which this
// package's types have, or else from its "json" tag. For example, `yaml:"file,scalar" doc:"a file"` gives the key
// "file", with scalarShorthand set.
func fieldsOf(t reflect.Type) (all []field) {
	if t == nil {
		return nil
	}
	for _, f := range reflect.VisibleFields(t) {
		tag, hasYAMLTag := f.Tag.Lookup("yaml")
		if !hasYAMLTag {
			tag = f.Tag.Get("json")
		}
		name, option, _ := strings.Cut(tag, ",")
		// nats.go hides a mirror's or source's Domain from JSON, because the JetStream API has no such setting.
		// An experiment may use it all the same: [expandDomains] turns it into an external API prefix.
		if name == "-" && f.Name == "Domain" {
			name = "domain"
		}
		if name == "" || name == "-" {
			continue
		}
		all = append(all, field{
			name:            name,
			doc:             f.Tag.Get("doc"),
			vocabularyName:  f.Tag.Get("words"),
			required:        f.Tag.Get("need") != "",
			scalarShorthand: option == "scalar",
			acceptsCount:    option == "count",
			acceptsSingle:   option == "single",
			fileUse:         f.Tag.Get("file"),
			namesAccount:    f.Tag.Get("account") != "",
			hasJSONTag:      !hasYAMLTag,
			index:           f.Index,
			typ:             f.Type,
		})
	}
	return all
}

func findField(all []field, name string) (field, bool) {
	if at := slices.IndexFunc(all, func(f field) bool { return f.name == name }); at >= 0 {
		return all[at], true
	}
	return field{}, false
}

func fieldNames(all []field) (names []string) {
	for _, f := range all {
		names = append(names, f.name)
	}
	return names
}

// An extensible is a mapping that accepts further keys, which depend on its variant. For example, an entry of
// 'faults' has the keys of [Fault] and also the parameters of the fault that it names.
type extensible interface {
	// variants returns the key that selects the variant, and all variants. If there is only one variant, both the
	// key and the variant's name are "".
	variants() (by string, all []variant)
	// set stores the decoded values of the variant's keys (args) and of the struct's own keys (own).
	set(args, own object)
}

// A variant is one form of an extensible mapping, such as a particular fault or workload.
type variant struct {
	name, doc    string
	keysType     reflect.Type // the struct that defines the further keys; nil if there are none
	settingsType reflect.Type // the JetStream configuration that a 'set' key changes, or nil
}

// arguments is embedded in each extensible type, and holds the decoded values in their JSON form.
type arguments struct {
	args      object // the keys that the variant adds
	ownValues object // the struct's own keys, so that an explicit zero can be told from an omitted key
}

func (a *arguments) set(args, own object) { a.args, a.ownValues = args, own }

// The struct types of the JetStream API's stream and consumer configurations.
var (
	streamConfigType   = reflect.TypeOf(workload.Object{}.StreamConfig).Elem()
	consumerConfigType = reflect.TypeOf(workload.Object{}.ConsumerConfig).Elem()
)

// variants lets an entry of 'streams' have any setting of a JetStream stream.
func (*Stream) variants() (string, []variant) { return "", []variant{{keysType: streamConfigType}} }

// variants lets an entry of 'consumers', whose type is Exported, have any setting of a JetStream consumer.
func (*Exported) variants() (string, []variant) { return "", []variant{{keysType: consumerConfigType}} }

// variants returns a variant for each workload. The key 'do' selects it.
func (*Load) variants() (by string, all []variant) {
	for _, d := range load.All() {
		all = append(all, variant{name: d.Name, doc: d.Doc, keysType: d.Params})
	}
	return "do", all
}

func (*Fault) variants() (string, []variant) {
	return "fault", append(faultVariants(), engineVariants()...)
}

func faultVariants() (all []variant) {
	for _, d := range faults.Definitions() {
		v := variant{name: d.Name, doc: d.Doc, keysType: d.Params}
		switch d.On { // the kind of target that the fault acts on
		case faults.OnStream:
			v.settingsType = streamConfigType
		case faults.OnConsumer:
			v.settingsType = consumerConfigType
		default:
		}
		all = append(all, v)
	}
	return all
}

// engineVariants returns the entries of 'faults' that are not faults but steps of the engine, such as wait and
// heal.
func engineVariants() []variant {
	return []variant{
		{name: verb.Wait, doc: "waits for the time in 'for'"},
		{name: verb.WaitOps, doc: "waits for more operations, or for more writes to a stream",
			keysType: reflect.TypeFor[verb.Count]()},
		{name: verb.WaitHealthy, doc: "waits until every /healthz is 200"},
		{name: verb.Converge, doc: "waits until all replicas agree"},
		{name: verb.Settle, doc: "waits until all replicas agree, but continues after the time in 'for'"},
		{name: verb.Choose, doc: "gives the nodes of its target a label"},
		{name: verb.Heal, doc: "ends the fault whose label is its target"},
		{name: verb.Mark, doc: "records its label in the history"},
		{name: verb.KillAll, doc: "kills all nodes; they stay down until start"},
		{name: verb.StopAll, doc: "stops all nodes; they stay down until start"},
		{name: verb.Start, doc: "starts all nodes, or those of its target one after the other"},
		{name: verb.PauseClients, doc: "pauses the test clients"},
		{name: verb.ResumeClients, doc: "resumes the test clients"},
	}
}
