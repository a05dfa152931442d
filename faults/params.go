package faults

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// This file connects a Definition to its parameter struct. The struct's tags (see
// Definition.Params) drive both the decoding of a step's arguments and the documentation of the
// parameters.
//
// A Definition is an entry of the fault catalogue. For example, d.withParamSet(params(defaults, build)) gives d the
// parameters of the struct defaults. For each step that uses the fault, build then receives the decoded arguments and
// returns a Constructor, which creates the fault for its victims, the target nodes.

// withParams sets d's Params and Make for parameters of type P. Make decodes a step's arguments over a copy of defaults
// and passes the result to build, together with the Call, which has the step's target and seed. For a fault on nodes,
// use params, which adds the naming and the victims.
func withParams[P any](d Definition, defaults P, build func(P, Call) (Fault, error)) Definition {
	d.Params = reflect.TypeFor[P]()
	d.parameters = describeParams(reflect.ValueOf(defaults))
	d.Make = func(c Call) (Fault, error) {
		p := defaults
		if err := d.decode(c.Args, &p); err != nil {
			return nil, err
		}
		return build(p, c)
	}
	return d
}

// paramSet adds parameters and a Make function to the definition of a fault that targets nodes.
type paramSet func(Definition) Definition

// withParamSet returns d with the parameters p.
func (d Definition) withParamSet(p paramSet) Definition { return p(d) }

// params returns a paramSet with the given defaults. build receives the name under which the fault
// is recorded, which includes the non-default parameters, as in "latency(delay=50ms,link=leaf)".
func params[P any](defaults P, build func(name string, p P, c Call) (Constructor, error)) paramSet {
	return func(d Definition) Definition {
		return withParams(d, defaults, func(p P, c Call) (Fault, error) {
			name := d.Name + formatNonDefaults(reflect.ValueOf(p), reflect.ValueOf(defaults))
			newFault, err := build(name, p, c)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", d.Name, err)
			}
			return newFault(c.Victims...), nil
		})
	}
}

// noParams returns the paramSet of a fault that takes no arguments.
func noParams(fault Constructor) paramSet {
	return params(struct{}{}, func(string, struct{}, Call) (Constructor, error) { return fault, nil })
}

// catalogueEntry defines an entry of [Catalogue]. The entry has no parameters unless they are added with
// withParamSet. mechanism says how the fault is injected.
func catalogueEntry(name, group, doc, mechanism string, minVictims int, fault Constructor) Definition {
	d := Definition{Name: name, Group: group, Doc: doc, Mechanism: mechanism, MinVictims: minVictims, New: fault}
	return d.withParamSet(noParams(fault))
}

// formatNonDefaults formats the parameters that differ from their defaults, as in
// "(delay=50ms,link=leaf)". It returns "" if there are none.
func formatNonDefaults(p, defaults reflect.Value) string {
	var pairs []string
	for i := range p.NumField() {
		if v := p.Field(i); !v.Equal(defaults.Field(i)) {
			pairs = append(pairs, fmt.Sprintf("%s=%v", p.Type().Field(i).Tag.Get("json"), reflect.Indirect(v).Interface()))
		}
	}
	if len(pairs) == 0 {
		return ""
	}
	// Checkers parse the recorded name, and take the fault's kind from between a space and a "[", so escape both.
	return "(" + strings.NewReplacer(" ", "%20", "[", "%5B").Replace(strings.Join(pairs, ",")) + ")"
}

func (d Definition) withTraits(t Trait) Definition {
	d.Traits |= t
	return d
}

// describeParams lists the parameters of a struct, with its non-zero values as their defaults.
func describeParams(defaults reflect.Value) (all []Parameter) {
	for _, f := range reflect.VisibleFields(defaults.Type()) {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if name == "" || name == "-" {
			continue
		}
		p := Parameter{Name: name, Doc: f.Tag.Get("doc"), Required: f.Tag.Get("need") != ""}
		if v := defaults.FieldByIndex(f.Index); !v.IsZero() {
			p.Default = fmt.Sprint(reflect.Indirect(v).Interface())
		}
		all = append(all, p)
	}
	return all
}

// decode decodes a step's arguments into the parameter struct. It decodes one key at a time, so
// that an error can name the key.
func (d Definition) decode(args json.RawMessage, into any) error {
	if len(args) == 0 {
		return nil
	}
	var given map[string]json.RawMessage
	if err := json.Unmarshal(args, &given); err != nil {
		return fmt.Errorf("read the parameters of %s: %w", d.Name, err)
	}
	var names []string
	for _, p := range d.parameters {
		names = append(names, p.Name)
	}
	for _, key := range slices.Sorted(maps.Keys(given)) {
		if !slices.Contains(names, key) {
			return fmt.Errorf("%s has no parameter %s%s", d.Name, key, suggestionSuffix(key, names, "it takes"))
		}
		one := json.NewDecoder(bytes.NewReader(fmt.Appendf(nil, "{%q:%s}", key, given[key])))
		one.DisallowUnknownFields()
		err := one.Decode(into)
		if typeErr := new(json.UnmarshalTypeError); errors.As(err, &typeErr) && typeErr.Field == key {
			doc := d.parameters[slices.Index(names, key)].Doc
			return fmt.Errorf("%s of %s cannot be %s (%s)", key, d.Name, given[key], doc)
		}
		if err != nil {
			return fmt.Errorf("%s of %s: %w", key, d.Name, err)
		}
	}
	return nil
}

// String returns a one-line description, such as "delay: of each packet, 5ms to 3s; default:
// 100ms".
func (p Parameter) String() string {
	switch {
	case p.Required:
		return p.Name + ": " + p.Doc + "; required"
	case p.Default != "":
		return p.Name + ": " + p.Doc + "; default: " + p.Default
	}
	return p.Name + ": " + p.Doc
}
