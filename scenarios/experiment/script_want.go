package experiment

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios/internal/script"
)

var messageFields = reflect.TypeFor[script.MessageFields]()

// answerOf returns the type that has the fields of a step's answer, or nil if only the run can tell them.
func answerOf(c call, s script.Step) reflect.Type {
	switch _, raw := c.(*request); {
	case s.Do == script.Received:
		return messageFields
	case s.Call().API == script.Publish && !raw:
		return reflect.TypeFor[script.PubAck]()
	}
	return script.FormOf(s.Call().API).Answer
}

func wantsError(want *yaml.Node) bool {
	if want == nil {
		return false
	}
	_, e := cutKey(want, "error")
	return e != nil && !strings.EqualFold(e.Value, "false")
}

func (p *Problems) decodeWant(n *yaml.Node, answer reflect.Type) *script.Expectation {
	e, before := &script.Expectation{}, len(p.List)
	rest, within := cutKey(n, "within")
	if within != nil {
		p.decode(within, reflect.ValueOf(&e.Within).Elem(), field{name: "within"})
	}
	rest, refusal := cutKey(rest, "error")
	if wantsError(n) {
		if e.Error = strings.ToLower(refusal.Value); e.Error == "" || refusal.Tag == "!!null" {
			p.add(refusal, "error is a code such as 10071, a part of its description, true or false")
		}
	}
	e.Fields = p.wantedIn(rest, place{typ: answer, ofMessages: answer == messageFields})
	switch {
	case len(p.List) > before:
	case refusal == nil && len(e.Fields) == 0:
		p.add(n, "want names no field; for any answer but an error, write {error: false}")
	case e.Error != "" && len(e.Fields) > 0:
		p.add(n, "an answer with an error has no other fields")
	}
	return e
}

// A place is a field of an answer.
type place struct {
	path, name string
	in         string       // see [script.Field]
	typ        reflect.Type // nil if it is unknown
	ofMessages bool
}

// wantedIn reads a mapping of further fields, or of tests.
func (p *Problems) wantedIn(n *yaml.Node, at place) (all []script.Field) {
	p.pairs(n, "want", func(key, value *yaml.Node) {
		value = cmp.Or(value.Alias, value)
		if at.path != "" && slices.Contains([]string{script.AtLeast, script.AtMost, script.Not}, key.Value) {
			all = append(all, p.wanted(value, at, key.Value))
			return
		}
		switch next, err := at.follow(key.Value); {
		case err != nil:
			p.add(key, "%v", err)
		case value.Kind == yaml.MappingNode && len(value.Content) > 0:
			all = append(all, p.wantedIn(value, next)...)
		default:
			all = append(all, p.wanted(value, next, ""))
		}
	})
	return all
}

func (p *Problems) wanted(n *yaml.Node, at place, test string) script.Field {
	f := script.Field{Path: at.path, Test: test, In: at.in, Zero: zeroOf(at.typ)}
	items, item := []*yaml.Node{n}, at.typ
	if isList := item != nil && item.Kind() == reflect.Slice; isList || item == nil {
		if isList {
			item = item.Elem()
		}
		if n.Kind == yaml.SequenceNode {
			items = n.Content
		}
	}
	var values []string
	for _, one := range items {
		values = append(values, p.wantedValue(cmp.Or(one.Alias, one), item, at.name))
	}
	f.Value = script.List(values)
	return f
}

// wantedValue returns a word as an answer has it: a duration in nanoseconds, a size in bytes.
func (p *Problems) wantedValue(n *yaml.Node, t reflect.Type, name string) string {
	switch {
	case n.Kind != yaml.ScalarNode || n.Tag == "!!null":
		p.add(n, "%s needs a single value", name)
		return ""
	case t == nil || n.Value == script.None && zeroOf(t) == script.None:
		return script.Text(n.Value)
	}
	if name == "bytes" {
		name = "size"
	}
	value := reflect.New(t).Elem()
	p.decode(n, value, field{name: name, foreign: true})
	return textOf(value)
}

func textOf(v reflect.Value) string {
	if v.Kind() == reflect.Pointer && !v.IsNil() {
		v = v.Elem()
	}
	if at, ok := reflect.TypeAssert[time.Time](v); ok {
		return at.UTC().Format(time.RFC3339Nano)
	}
	encoded, _ := json.Marshal(v.Interface()) // a plain value
	text := string(encoded)
	_ = json.Unmarshal(encoded, &text) // a number stays as it is
	return script.Text(text)
}

func zeroOf(t reflect.Type) string {
	switch {
	case t == nil:
		return ""
	case slices.Contains([]reflect.Kind{reflect.Slice, reflect.Map, reflect.Struct, reflect.Pointer}, t.Kind()):
		return script.None
	}
	return textOf(reflect.Zero(t))
}

// follow goes along a path such as "sources.0.lag". The key of a map may have dots.
func (at place) follow(path string) (place, error) {
	t := at.typ
	if t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	name, rest, _ := strings.Cut(path, ".")
	_, noIndex := strconv.ParseUint(name, 10, 16)
	switch isList := t != nil && t.Kind() == reflect.Slice && !at.ofMessages; {
	case t == nil:
		name, rest = path, ""
	case t.Kind() == reflect.Map:
		name, rest, at.typ = path, "", t.Elem()
	case isList && name == "count":
		at.typ = reflect.TypeFor[int]()
	case isList && noIndex == nil:
		at.typ, at.in = t.Elem(), script.Join(at.path, name)
	case isList:
		return at, fmt.Errorf("%s is a list: write %[1]s.0.%s for its first item, or %[1]s.count", at.path, path)
	case t.Kind() != reflect.Struct:
		return at, fmt.Errorf("%s takes a value, or at_least, at_most or not; it has no field %q", at.path, name)
	default:
		f, ok := find(fields(t), name)
		if !ok {
			return at.followShort(t, name, path)
		}
		at.typ, at.in = f.typ, at.path
	}
	if at.path, at.name = script.Join(at.path, name), name; rest == "" {
		return at, nil
	}
	return at.follow(rest)
}

// followShort knows the words of buckets, and the fields of a stream's state without "state.".
func (at place) followShort(t reflect.Type, name, path string) (place, error) {
	keys := fields(t)
	if f, ok := find(keys, map[string]string{"value": "data", "revision": "seq"}[path]); ok {
		return at.follow(f.name)
	}
	if state, ok := find(keys, "state"); ok {
		if keys = append(keys, fields(state.typ)...); slices.Contains(names(keys), name) {
			return at.follow("state." + path)
		}
	}
	known := names(keys)
	if at.path == "" {
		known = append(known, "error", "within")
	}
	return at, fmt.Errorf("%s has no field %q%s", cmp.Or(at.path, "the answer"), name,
		cmp.Or(suggest(name, known), "; use "+strings.Join(known, ", ")))
}
