package load

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/base/spelling"
)

// This file decodes and validates a workload's options. They are a struct whose tags give each option's key,
// description and limit; see [Definition.Params]. A plan gives them as JSON, in [Spec.Args].

// define completes a definition whose options have type P. build is called with the decoded and
// validated options, in which zero fields have been replaced from defaults.
func define[P any](d Definition, defaults P, build func(P, *specBuilder) (Load, error)) Definition {
	d.Params = reflect.TypeFor[P]()
	d.defaults = reflect.ValueOf(defaults)
	d.make = func(b *specBuilder) (Load, error) {
		var p P
		if err := d.decode(b.Args, reflect.ValueOf(&p).Elem()); err != nil {
			return Load{}, err
		}
		return build(p, b)
	}
	return d
}

// noOptions is the options type of a workload that has no options.
type noOptions struct{}

// decode reads args into the struct options, checks its fields against their tags, and fills in the defaults.
func (d Definition) decode(args json.RawMessage, options reflect.Value) error {
	if len(args) > 0 {
		dec := json.NewDecoder(bytes.NewReader(args))
		dec.DisallowUnknownFields()
		if err := dec.Decode(options.Addr().Interface()); err != nil {
			return fmt.Errorf("read the options: %w; %s", err, d.keys())
		}
	}
	for i, o := range d.Options() {
		switch v := options.Field(i); {
		case !v.IsZero():
			if err := o.check(v); err != nil {
				return err
			}
		case o.Needed:
			return fmt.Errorf("%s is missing: %s", o.Key, o.Doc)
		default:
			v.Set(d.defaults.Field(i))
		}
	}
	return nil
}

// keys lists the option keys for an error message.
func (d Definition) keys() string {
	var keys []string
	for _, o := range d.Options() {
		keys = append(keys, o.Key)
	}
	if len(keys) == 0 {
		return "it has none"
	}
	return "it has " + strings.Join(keys, ", ")
}

// Option describes a field of [Definition.Params].
type Option struct {
	Key, Doc string
	Needed   bool   // the option is required
	Default  string // "" for none
	Max      string // a number or a duration; "" for none
}

// Options describes the options of the workload.
func (d Definition) Options() (all []Option) {
	for i := range d.Params.NumField() {
		tag := d.Params.Field(i).Tag
		o := Option{Doc: tag.Get("doc"), Needed: tag.Get("need") != "", Max: tag.Get("max")}
		o.Key, _, _ = strings.Cut(tag.Get("json"), ",")
		if v := d.defaults.Field(i); !v.IsZero() {
			o.Default = fmt.Sprint(v)
		}
		all = append(all, o)
	}
	return all
}

// check returns an error if v is a number or duration that is negative or above the maximum.
func (o Option) check(v reflect.Value) error {
	if !v.CanInt() && !v.CanFloat() {
		return nil
	}
	n := v.Convert(reflect.TypeFor[float64]()).Float()
	limit, err := strconv.ParseFloat(o.Max, 64)
	if v.Type() == reflect.TypeFor[faults.Duration]() {
		var d time.Duration
		d, err = time.ParseDuration(o.Max)
		limit = float64(d)
	}
	switch {
	case n < 0:
		return fmt.Errorf("%s is %v, but cannot be negative", o.Key, v)
	case err == nil && n > limit: // err is set if the option has no maximum
		return fmt.Errorf("%s is %v, and the limit is %s", o.Key, v, o.Max)
	}
	return nil
}

// NewSpec returns a spec for the workload do on the target to. options must encode to keys that the
// workload accepts.
func NewSpec[P any](do, to string, options P) Spec {
	args, _ := json.Marshal(options) // options are plain structs
	return Spec{Do: do, To: to, Args: args}
}

// NormalizeSize replaces a "size" option given as text, such as "4KB", with the number of bytes.
func (s *Spec) NormalizeSize() error {
	args := decodeLeniently[map[string]json.RawMessage](s.Args)
	text := decodeLeniently[string](args["size"])
	if text == "" {
		return nil
	}
	size, err := spelling.ParseSize(text)
	args["size"] = strconv.AppendInt(nil, size, 10)
	s.Args, _ = json.Marshal(args) // the values were decoded from JSON
	return err
}

// decodeLeniently decodes as much of args as fits P, and ignores errors. It is for looking at the options of
// another spec or a step, whose own validation reports any mistakes.
func decodeLeniently[P any](args json.RawMessage) (p P) {
	_ = json.Unmarshal(args, &p)
	return p
}
