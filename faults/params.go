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

// withParams completes a definition whose parameters are a P. A step's arguments replace defaults.
func withParams[P any](d Definition, defaults P, build func(P, Call) (Fault, error)) Definition {
	d.Params, d.parameters = reflect.TypeFor[P](), describeParams(reflect.ValueOf(defaults))
	d.Make = func(c Call) (Fault, error) {
		p := defaults
		if err := d.decode(c.Args, &p); err != nil {
			return nil, err
		}
		return build(p, c)
	}
	return d
}

// fixed defines a fault on nodes that has no parameters.
func fixed(name, group, doc, mechanism string, minVictims int, fault Constructor) Definition {
	d := Definition{Name: name, Group: group, Doc: doc, Mechanism: mechanism, MinVictims: minVictims, New: fault}
	return withParams(d, struct{}{}, func(_ struct{}, c Call) (Fault, error) { return fault(c.Victims...), nil })
}

func (d Definition) with(t Trait) Definition {
	d.Traits |= t
	return d
}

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

// decode reads a step's arguments into its parameters, one key at a time, so that an error names it.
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
			return fmt.Errorf("%s has no parameter %s%s", d.Name, key, choices(key, names, "it takes"))
		}
		one := json.NewDecoder(bytes.NewReader(fmt.Appendf(nil, "{%q:%s}", key, given[key])))
		one.DisallowUnknownFields()
		err := one.Decode(into)
		if wrong := new(json.UnmarshalTypeError); errors.As(err, &wrong) && wrong.Field == key {
			doc := d.parameters[slices.Index(names, key)].Doc
			return fmt.Errorf("%s of %s cannot be %s (%s)", key, d.Name, given[key], doc)
		}
		if err != nil {
			return fmt.Errorf("%s of %s: %w", key, d.Name, err)
		}
	}
	return nil
}
