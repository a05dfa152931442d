package experiment

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

var (
	durationType = reflect.TypeFor[time.Duration]()
	timeType     = reflect.TypeFor[time.Time]()
)

// decode fills v from a node, and adds what is wrong. It returns the same value for JSON, with only
// the keys that the node has.
func (p *Problems) decode(n *yaml.Node, v reflect.Value, f field) any {
	n = cmp.Or(n.Alias, n)
	kind := v.Kind()
	switch {
	case p.hasScript && n.Kind == yaml.ScalarNode && p.rejectAmbiguous(n, scalarType(v.Type()), f.name):
		return nil
	case n.Tag == "!!null" || len(p.List) >= maxProblems:
		return nil
	case f.fileUse != "" && n.Kind == yaml.ScalarNode:
		return p.decodeFile(n, f)
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return p.decode(n, v.Elem(), f)
	case kind == reflect.Interface:
		return p.decodeAny(n, f)
	case n.Tag == "!!binary" && v.Type() == payloadType:
		v.SetString(p.decodeBinaryPayload(n, f.name))
		return v.String()
	case hasUnmarshaler(v.Type()):
	case kind == reflect.Struct:
		return p.decodeStruct(n, v, f.name)
	case kind == reflect.Slice:
		return p.decodeList(n, v, f)
	case kind == reflect.Map && f.name == "nodes" && n.Kind == yaml.ScalarNode:
		p.add(n, "nodes says what differs on single nodes; for their number write 'size: %s'", n.Value)
		return nil
	case kind == reflect.Map && f.settingsType != nil:
		return p.decodeSet(n, f)
	case kind == reflect.Map:
		return p.decodeMap(n, v, f)
	}
	if n.Kind != yaml.ScalarNode {
		p.add(n, "%s must be a single value", f.name)
		return nil
	}
	return p.decodeScalar(n, v, f)
}

// scalarType returns the type that decode gives to a single value for t.
func scalarType(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() == reflect.Struct {
		if own := fieldsOf(t); len(own) > 0 && own[0].scalarShorthand {
			return scalarType(own[0].typ)
		}
	}
	return t
}

// decodeAny takes any YAML.
func (p *Problems) decodeAny(n *yaml.Node, f field) (value any) {
	switch n.Kind {
	case yaml.MappingNode:
		return p.decodeMap(n, reflect.ValueOf(new(object)).Elem(), f)
	case yaml.SequenceNode:
		return p.decodeList(n, reflect.ValueOf(new([]any)).Elem(), f)
	}
	if n.Tag == "!!timestamp" || n.Decode(&value) != nil {
		return n.Value
	}
	if _, err := json.Marshal(value); err != nil { // such as .inf
		return n.Value
	}
	return value
}

// decodeFile returns what a parameter takes from the file that it names.
func (p *Problems) decodeFile(n *yaml.Node, f field) any {
	path := resolvePath(p.dir, n.Value)
	content, err := spelling.ReadFile(path, maxFileBytes)
	var value any = string(content)
	switch {
	case err != nil:
	case f.fileUse == "path":
		value = path
	case f.fileUse == "config":
		value = configFile(path)
	}
	if err != nil {
		p.add(n, "%s: %v", f.name, err)
	}
	return value
}

func (p *Problems) decodeList(n *yaml.Node, v reflect.Value, f field) any {
	if count, err := strconv.Atoi(n.Value); f.acceptsCount && err == nil {
		if count < 0 || count >= cluster.MaxNodes {
			p.add(n, "%s cannot be %d: all clusters together have up to %d nodes", f.name, count, cluster.MaxNodes)
			return nil
		}
		v.Set(reflect.MakeSlice(v.Type(), count, count))
		return nil
	}
	if f.acceptsSingle && n.Kind != yaml.SequenceNode {
		n = &yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{n}}
	}
	if n.Kind != yaml.SequenceNode {
		p.add(n, "%s must be a list%s", f.name, map[bool]string{true: " or a number"}[f.acceptsCount])
		return nil
	}
	v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
	values := []any{}
	for i, item := range n.Content {
		values = append(values, p.decode(item, v.Index(i), f))
	}
	return values
}

func (p *Problems) decodeMap(n *yaml.Node, v reflect.Value, f field) any {
	v.Set(reflect.MakeMap(v.Type()))
	values := object{}
	p.eachPair(n, f.name, func(key, value *yaml.Node) {
		item := reflect.New(v.Type().Elem()).Elem()
		if p.hasScript && f.name == "headers" && value.Tag == "!!null" && value.Value != "" {
			p.add(value, `the header %s is null: write "" for an empty header, or put text in quotes`, key.Value)
		}
		values[key.Value] = p.decode(value, item, field{name: key.Value, hasJSONTag: f.hasJSONTag})
		v.SetMapIndex(reflect.ValueOf(key.Value).Convert(v.Type().Key()), item)
	})
	return values
}

// eachPair calls do for each key of a mapping.
func (p *Problems) eachPair(n *yaml.Node, name string, do func(key, value *yaml.Node)) {
	if n.Kind != yaml.MappingNode {
		p.add(n, "%s must have keys with values", name)
		return
	}
	seen := map[string]bool{}
	for pair := range slices.Chunk(n.Content, 2) {
		if seen[pair[0].Value] {
			p.add(pair[0], "%q is there twice", pair[0].Value)
			continue
		}
		seen[pair[0].Value] = true
		do(pair[0], pair[1])
	}
}

func (p *Problems) decodeStruct(n *yaml.Node, v reflect.Value, name string) any {
	own := fieldsOf(v.Type())
	if line := v.FieldByName("Line"); line.IsValid() {
		line.SetInt(int64(n.Line))
	}
	if n.Kind == yaml.ScalarNode && len(own) > 0 && own[0].scalarShorthand {
		return p.decode(n, v.FieldByIndex(own[0].index), own[0])
	}
	values, others := object{}, &yaml.Node{Kind: yaml.MappingNode, Line: n.Line}
	p.eachPair(n, name, func(key, value *yaml.Node) {
		if f, ok := findField(own, key.Value); ok {
			values[f.name] = p.decode(value, v.FieldByIndex(f.index), f)
		} else {
			others.Content = append(others.Content, key, value)
		}
	})
	if n.Kind != yaml.MappingNode {
		return nil
	}
	p.demand(n, name, own, values)
	if e, ok := v.Addr().Interface().(extensible); ok {
		p.decodeArguments(others, e, name, values)
		return values
	}
	for pair := range slices.Chunk(others.Content, 2) {
		p.add(pair[0], "%s has no key %q%s", name, pair[0].Value, unknownKeyHint(pair[0].Value, own))
	}
	return values
}

// demand names the needed keys that have no value.
func (p *Problems) demand(n *yaml.Node, name string, keys []field, values object) {
	for _, f := range keys {
		if _, given := values[f.name]; f.required && (!given || values[f.name] == nil && !p.hasProblemAt(n.Line)) {
			p.add(n, "%s needs the key %q: %s", name, f.name, f.doc)
		}
	}
}

// hasProblemAt reports whether a line has a mistake already.
func (p *Problems) hasProblemAt(line int) bool {
	return slices.ContainsFunc(p.List, func(one Problem) bool { return one.Line == line })
}

// decodeArguments reads the keys of a mapping that a definition adds. given are its own.
func (p *Problems) decodeArguments(n *yaml.Node, e extensible, name string, given object) {
	by, all := e.variants()
	word, _ := given[by].(string)
	at := slices.IndexFunc(all, func(v variant) bool { return v.name == word })
	if at < 0 {
		return // that word is the mistake
	}
	own, added, args := fieldsOf(reflect.TypeOf(e).Elem()), fieldsOf(all[at].keysType), object{}
	p.eachPair(n, name, func(key, value *yaml.Node) {
		f, ok := findField(added, key.Value)
		if f.name == "set" {
			f.settingsType = all[at].settingsType
		}
		if !ok {
			p.add(key, "%s has no key %q%s", cmp.Or(word, name), key.Value, elsewhere(key.Value, all, own, added))
		} else if arg := p.decode(value, reflect.New(f.typ).Elem(), f); arg != nil {
			args[f.name] = arg
		}
	})
	added = slices.DeleteFunc(added, func(f field) bool { return given[f.name] != nil })
	if !p.hasProblemAt(n.Line) {
		p.demand(n, word, added, args)
	}
	e.set(args, given)
}

// elsewhere helps with an unknown key: it may belong to other definitions, or be misspelt.
func elsewhere(key string, all []variant, own, added []field) string {
	var owners []string
	for _, v := range all {
		if _, ok := findField(fieldsOf(v.keysType), key); ok {
			owners = append(owners, v.name)
		}
	}
	if len(owners) == 0 {
		return unknownKeyHint(key, slices.Concat(own, added))
	}
	s := ": it belongs to " + strings.Join(owners[:min(len(owners), maxListedWords)], ", ")
	if len(added) > 0 {
		s += "; this one takes " + strings.Join(fieldNames(added), ", ")
	}
	return s
}

// hasUnmarshaler reports whether a type has a form of its own as text, such as "2Mbit" or "workqueue".
func hasUnmarshaler(t reflect.Type) bool {
	t = reflect.PointerTo(t)
	return t.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) || t.Implements(reflect.TypeFor[json.Unmarshaler]())
}

func (p *Problems) decodeScalar(n *yaml.Node, v reflect.Value, f field) any {
	p.replaceOldName(n, f.vocabularyName)
	if vocabulary, ok := vocabularyOf(f.vocabularyName); ok && !vocabulary.accepts(n.Value) {
		p.add(n, "%s cannot be %q%s", f.name, n.Value, vocabulary.hint(n.Value))
		return nil
	}
	word := n.Value
	if v.Type() == timeType {
		word = p.withTimeStandIn(word)
	}
	value, want := parseScalar(word, v.Type(), f.hasJSONTag)
	if hasUnit(f.name, n.Value) {
		size, err := spelling.ParseSize(n.Value)
		if err != nil {
			p.add(n, "%s: %v", f.name, err)
			return nil
		}
		value, want = size, "too large" // if its type refuses it
	}
	b, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(b, v.Addr().Interface())
	}
	switch {
	case want != "" && (value == nil || err != nil):
		p.add(n, "%s cannot be %q: it is %s", f.name, n.Value, want)
	case err != nil:
		p.add(n, "%s cannot be %q: %v", f.name, n.Value, err)
	default:
		return value
	}
	return nil
}

// parseScalar returns a word as JSON has it for a type, or nil, and what the type wants. Only foreign
// numbers can be negative, and only foreign durations can be nanoseconds: the JetStream API has
// both.
func parseScalar(word string, t reflect.Type, foreign bool) (value any, want string) {
	number, err := strconv.ParseFloat(word, 64)
	isNumber := err == nil && (foreign || number >= 0)
	whole, err := strconv.ParseInt(word, 10, 64)
	isWhole := isNumber && err == nil
	switch kind := t.Kind(); {
	case t == durationType:
		want = "a duration such as 10s or 1m30s"
		if d, err := spelling.ParseDuration(word); err == nil && d >= 0 {
			value = d
		} else if errors.Is(err, spelling.ErrRange) {
			want = "too large"
		} else if foreign && isWhole && whole >= int64(time.Millisecond) {
			value = whole
		}
	case t == timeType:
		want = "a time such as 2030-01-31T18:00:00Z, or in a script '5s ago' or 'in 5s'"
		if at, err := spelling.ParseTime(word); err == nil {
			value = at.Format(time.RFC3339Nano)
		}
	case kind == reflect.String || hasUnmarshaler(t):
		value = word
	case kind == reflect.Bool:
		want = "true or false"
		if word = strings.ToLower(word); word == "true" || word == "false" {
			value = word == "true"
		}
	case kind == reflect.Float64:
		if want = "a number"; isNumber {
			value = number
		}
	default:
		if want = "a whole number"; isWhole {
			value = whole
		} else if errors.Is(err, strconv.ErrRange) {
			want = "too large"
		}
	}
	return value, want
}
