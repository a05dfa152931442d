package experiment

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/sut/spelling"
)

// Problem is one mistake in a file.
type Problem struct {
	Line int
	Text string
}

// Problems are all mistakes of a file, in the order of their lines.
type Problems struct {
	File string
	List []Problem

	renamed []string // notes about former names, which are no mistakes
}

// Error has one line for each mistake: "chaos.yaml:7: ...".
func (p *Problems) Error() string {
	var lines []string
	for _, one := range p.List {
		lines = append(lines, fmt.Sprintf("%s:%d: %s", p.File, one.Line, one.Text))
	}
	return strings.Join(lines, "\n")
}

func (p *Problems) add(n *yaml.Node, format string, args ...any) {
	p.List = append(p.List, Problem{n.Line, fmt.Sprintf(format, args...)})
}

// err is nil without a mistake.
func (p *Problems) err() error {
	if len(p.List) == 0 {
		return nil
	}
	slices.SortStableFunc(p.List, func(a, b Problem) int { return cmp.Compare(a.Line, b.Line) })
	return p
}

var durationType = reflect.TypeFor[time.Duration]()

// field is one key of a mapping.
type field struct {
	name, doc, words string
	need, scalar     bool // a scalar field takes the place of the whole mapping
	index            int
	typ              reflect.Type
}

// fields lists the keys of a type of the file.
func fields(t reflect.Type) (all []field) {
	for i := range t.NumField() {
		f := t.Field(i)
		tag, ok := f.Tag.Lookup("yaml")
		if !ok {
			continue
		}
		name, option, _ := strings.Cut(tag, ",")
		all = append(all, field{name: name, doc: f.Tag.Get("doc"), words: f.Tag.Get("words"), need: f.Tag.Get("need") != "",
			scalar: option == "scalar", index: i, typ: f.Type})
	}
	return all
}

// decode fills v from a node, and adds what is wrong. key is the name for messages.
func (p *Problems) decode(n *yaml.Node, v reflect.Value, key, words string) {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	switch {
	case n.Tag == "!!null":
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		p.decode(n, v.Elem(), key, words)
	case v.Kind() == reflect.Struct:
		p.decodeStruct(n, v, key)
	case v.Kind() == reflect.Slice:
		if n.Kind != yaml.SequenceNode {
			p.add(n, "%s must be a list", key)
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
		for i, item := range n.Content {
			p.decode(item, v.Index(i), key, words)
		}
	case v.Kind() == reflect.Map:
		if n.Kind != yaml.MappingNode {
			p.add(n, "%s must have keys with values", key)
			return
		}
		v.Set(reflect.MakeMap(v.Type()))
		for i := 0; i < len(n.Content); i += 2 {
			name, value := reflect.ValueOf(n.Content[i].Value), cmp.Or(n.Content[i+1].Alias, n.Content[i+1])
			if v.MapIndex(name).IsValid() {
				p.add(n.Content[i], "%q is there twice", name)
			}
			if value.Kind != yaml.ScalarNode {
				p.add(n.Content[i], "%s must be a single value", name)
			}
			v.SetMapIndex(name, reflect.ValueOf(value.Value))
		}
	case n.Kind != yaml.ScalarNode:
		p.add(n, "%s must be a single value", key)
	default:
		p.decodeScalar(n, v, key, words)
	}
}

func (p *Problems) decodeStruct(n *yaml.Node, v reflect.Value, key string) {
	all := fields(v.Type())
	if line := v.FieldByName("Line"); line.IsValid() {
		line.SetInt(int64(n.Line))
	}
	if n.Kind == yaml.ScalarNode && all[0].scalar {
		v.Field(all[0].index).SetString(n.Value)
		return
	}
	if n.Kind != yaml.MappingNode || len(all) == 1 && all[0].scalar {
		p.add(n, "%s must %s", key, map[bool]string{true: "be a file name", false: "have keys with values"}[all[0].scalar])
		return
	}
	seen := map[string]bool{}
	for i := 0; i < len(n.Content); i += 2 {
		k, value := n.Content[i], n.Content[i+1]
		at := slices.IndexFunc(all, func(f field) bool { return f.name == k.Value && !f.scalar })
		switch {
		case at < 0:
			p.add(k, "%s has no key %q%s", key, k.Value, suggest(k.Value, names(all)))
		case seen[k.Value]:
			p.add(k, "%q is there twice", k.Value)
		default:
			p.decode(value, v.Field(all[at].index), k.Value, all[at].words)
		}
		seen[k.Value] = true
	}
	for _, f := range all {
		if f.need && !seen[f.name] {
			p.add(n, "%s needs the key %q: %s", key, f.name, f.doc)
		}
	}
}

func names(all []field) (names []string) {
	for _, f := range all {
		if !f.scalar {
			names = append(names, f.name)
		}
	}
	return names
}

func (p *Problems) decodeScalar(n *yaml.Node, v reflect.Value, key, words string) {
	if words == "fault" {
		p.renameFault(n)
	}
	if vocabulary, ok := vocabularies()[words]; ok && !vocabulary.knows(n.Value) {
		p.add(n, "%s cannot be %q%s", key, n.Value, instead(n.Value, vocabulary))
		return
	}
	var err error
	switch {
	case v.Type() == durationType:
		var d time.Duration
		if d, err = time.ParseDuration(n.Value); err != nil || d < 0 {
			p.add(n, "%s cannot be %q: it is a duration such as 10s or 1m30s", key, n.Value)
			return
		}
		v.SetInt(int64(d))
	case v.Kind() == reflect.Int:
		var i int
		if i, err = strconv.Atoi(n.Value); err != nil || i < 0 {
			p.add(n, "%s cannot be %q: it is a whole number", key, n.Value)
			return
		}
		v.SetInt(int64(i))
	case v.Kind() == reflect.Float64:
		var f float64
		if f, err = strconv.ParseFloat(n.Value, 64); err != nil || f < 0 {
			p.add(n, "%s cannot be %q: it is a number", key, n.Value)
			return
		}
		v.SetFloat(f)
	default:
		v.SetString(n.Value)
	}
}

func matches(pattern, s string) bool { return regexp.MustCompile(pattern).MatchString(s) }

// maxWords is how many allowed words a message lists.
const maxWords = 8

// instead tells what is allowed in the place of a word.
func instead(word string, v vocabulary) string {
	if s := suggest(word, v.words); s != "" {
		return s
	}
	switch {
	case len(v.words) == 0:
		return ": use a-z, 0-9 and -"
	case v.pattern == durationPattern:
		return "; use a duration such as 10s, or " + strings.Join(v.words, ", ")
	case len(v.words) > maxWords:
		return "; 'chaos list --faults' lists them"
	}
	return "; use " + strings.Join(v.words, ", ")
}

// suggest names the most similar word, if there is one.
func suggest(word string, words []string) string {
	if like := spelling.Similar(word, words); len(like) > 0 {
		return fmt.Sprintf("; did you mean %q?", like[0])
	}
	return ""
}
