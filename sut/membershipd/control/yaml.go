package control

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file decodes the YAML in which an operator defines roles, users and rooms, for [ParseFile].

// These limits protect against a small file that expands enormously through aliases and merge keys.
const (
	maxValues = 10_000_000 // after expanding aliases
	maxMerges = 32         // nesting depth of "<<" merges
)

// decoder decodes YAML nodes into types that have JSON struct tags. Unlike the YAML library's decoder, it takes linear
// time for a large mapping, such as one with many users. It keeps mapping keys as written, even if they look like
// numbers.
type decoder struct {
	values  int // visited so far; see maxValues
	records int // roles, users and rooms decoded so far; see maxRecords
}

func (d *decoder) decode(n *yaml.Node, into reflect.Value) (err error) {
	if n, err = d.visit(n); err != nil || n.ShortTag() == "!!null" {
		return err
	}
	switch kind := into.Kind(); {
	case kind == reflect.Map:
		return d.decodeMap(n, into)
	case kind == reflect.Slice:
		return d.decodeList(n, into)
	case into.Type() == reflect.TypeFor[time.Time]():
		return decodeTime(n, into)
	case kind == reflect.Struct:
		return d.decodeStruct(n, into)
	}
	return decodeScalar(n, into)
}

// visit counts n towards maxValues, and resolves it if it is an alias.
func (d *decoder) visit(n *yaml.Node) (*yaml.Node, error) {
	if d.values++; d.values > maxValues {
		return nil, fmt.Errorf("line %d: with its aliases the file has more than %d values", n.Line, maxValues)
	}
	if n.Kind == yaml.AliasNode {
		return n.Alias, nil
	}
	return n, nil
}

// decodeScalar decodes a string, integer or boolean. Its error does not quote the value, which might be a secret nkey
// seed.
func decodeScalar(n *yaml.Node, into reflect.Value) error {
	ok := n.Kind == yaml.ScalarNode && n.Decode(into.Addr().Interface()) == nil
	want := "a single word or text"
	switch {
	case into.CanInt():
		var exact float64 // to detect a fraction that was truncated
		want, ok = "a whole number", ok && n.Decode(&exact) == nil && exact == float64(into.Int())
	case into.Kind() == reflect.Bool:
		want = "true or false"
	}
	if !ok {
		return fmt.Errorf("line %d, column %d: want %s", n.Line, n.Column, want)
	}
	return nil
}

func decodeTime(n *yaml.Node, into reflect.Value) error {
	t, err := spelling.ParseTime(n.Value)
	if err != nil { // err is dropped because it quotes the value
		return fmt.Errorf("line %d, column %d: want a time such as 2030-01-31T18:00:00Z", n.Line, n.Column)
	}
	into.Set(reflect.ValueOf(t))
	return nil
}

func (d *decoder) decodeList(n *yaml.Node, into reflect.Value) error {
	if n.Kind != yaml.SequenceNode {
		return fmt.Errorf("line %d, column %d: want a list such as [a, b]", n.Line, n.Column)
	}
	into.Set(reflect.MakeSlice(into.Type(), len(n.Content), len(n.Content)))
	for i, item := range n.Content {
		if err := d.decode(item, into.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (d *decoder) decodeMap(n *yaml.Node, into reflect.Value) error {
	into.Set(reflect.MakeMap(into.Type()))
	holdsRecords := into.Type().Elem().Kind() == reflect.Struct // the maps within a record hold strings
	return d.pairs(n, map[string]bool{}, 0 /* depth */, func(key, value *yaml.Node) error {
		if holdsRecords {
			if d.records++; d.records > maxRecords {
				return fmt.Errorf("line %d: the file has more than %d roles, users and rooms, which no cluster can store",
					key.Line, maxRecords)
			}
		}
		v := reflect.New(into.Type().Elem()).Elem()
		err := d.decode(value, v)
		into.SetMapIndex(reflect.ValueOf(key.Value), v)
		return err
	})
}

func (d *decoder) decodeStruct(n *yaml.Node, into reflect.Value) error {
	names := make([]string, into.NumField())
	for i := range names {
		names[i], _, _ = strings.Cut(into.Type().Field(i).Tag.Get("json"), ",")
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "-" }) // such fields come last
	set := make([]bool, len(names))
	return d.pairs(n, map[string]bool{}, 0 /* depth */, func(key, value *yaml.Node) error {
		i := slices.Index(names, strings.ToLower(key.Value))
		if i < 0 {
			return fmt.Errorf("line %d: unknown field %.20q; want one of %s", key.Line, key.Value, strings.Join(names, ", "))
		} else if set[i] { // pairs misses keys that differ only in case
			return duplicateKeyError(key)
		}
		set[i] = true
		err := d.decode(value, into.Field(i))
		if u, ok := reflect.TypeAssert[*FileUser](into.Addr()); ok && names[i] == "disabled" {
			u.Enable = !u.Disabled && value.ShortTag() != "!!null"
		}
		return err
	})
}

func duplicateKeyError(key *yaml.Node) error {
	return fmt.Errorf("line %d: %q is given twice", key.Line, key.Value)
}

// pairs calls do for each entry of a mapping, and then for the entries of the mappings that it merges with "<<". Keys
// in seen are skipped, so a mapping's own entries override merged ones.
func (d *decoder) pairs(n *yaml.Node, seen map[string]bool, depth int, do func(k, v *yaml.Node) error) error {
	if n.Kind != yaml.MappingNode {
		return fmt.Errorf("line %d, column %d: want entries such as 'name: value'", n.Line, n.Column)
	} else if depth > maxMerges {
		return fmt.Errorf("line %d: more than %d merges within one another", n.Line, maxMerges)
	}
	var merged []*yaml.Node
	own := map[string]bool{}
	for pair := range slices.Chunk(n.Content, 2) {
		key, err := d.visit(pair[0])
		switch value := pair[1]; {
		case err != nil: // returned below
		case own[key.Value]:
			err = duplicateKeyError(key)
		case key.ShortTag() == "!!merge" && value.Kind == yaml.SequenceNode:
			merged = value.Content
		case key.ShortTag() == "!!merge":
			merged = pair[1:] // the value alone
		case !seen[key.Value]:
			err = do(key, value)
		}
		if err != nil {
			return err
		}
		own[key.Value], seen[key.Value] = true, true
	}
	for _, m := range merged {
		m, err := d.visit(m)
		if err == nil {
			err = d.pairs(m, seen, depth+1, do)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
