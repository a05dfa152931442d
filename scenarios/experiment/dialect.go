package experiment

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file translates the settings in a file of streams or consumers to the keys and values of the JetStream API.
// For example, "maxAge: 1h" in a NACK resource becomes max_age in nanoseconds.
//
// An unknown key may be a typo, or a setting from a newer release. Ignoring a typo would test a configuration that
// the user did not intend, so a key that resembles a known key is an error, unless a server wrote the file.
//
// NACK is the JetStream controller for Kubernetes. The type object is a JSON object.

// A dialect describes how an object file spells JetStream settings.
type dialect struct {
	file       *objectFile // receives notes about ignored settings
	nack       bool        // keys are spelled as in NACK resources
	fromServer bool        // a server wrote the file, so an unknown key is a newer setting and not a typo
}

// translate converts settings to the JSON keys and values of the struct type t. Keys are matched without regard
// to case, and null and empty values are dropped. It stops after maxListedWords errors.
func (d dialect) translate(settings object, t reflect.Type) (object, error) {
	if d.nack {
		nestNACKExternal(settings)
	}
	out := object{}
	known := fieldsOf(t) // the JSON keys of t, each with its Go type
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		index := slices.IndexFunc(known, func(f field) bool { return strings.EqualFold(d.spellKey(f.name, t), key) })
		value := settings[key]
		text, _ := value.(string)
		var err error
		switch {
		case index < 0:
			err = d.handleUnknownKey(key, value, t)
		case hasUnit(known[index].name, text): // a size such as 10MB
			out[known[index].name], err = spelling.ParseSize(text)
		case value != nil && value != "":
			out[known[index].name], err = d.translateValue(key, value, known[index].typ)
		}
		if err != nil {
			errs = append(errs, err)
		}
		if len(errs) == maxListedWords {
			break
		}
	}
	return out, errors.Join(errs...)
}

// spellKey returns the dialect's spelling of a JSON key of structType.
func (d dialect) spellKey(key string, structType reflect.Type) string {
	if d.nack {
		return nackName(key, structType)
	}
	return key
}

// handleUnknownKey returns an error if key looks like a misspelling of a key of t, or if the file has too many
// unknown keys. Otherwise the key is ignored, with a note unless its value is zero or empty.
func (d dialect) handleUnknownKey(key string, value any, t reflect.Type) error {
	if len(d.file.notes) >= maxProblems {
		return fmt.Errorf("the file has more than %d unknown settings, such as %q", maxProblems, key)
	}
	if meant := intendedKey(key, t); meant != "" && !d.fromServer {
		return fmt.Errorf("there is no setting %q; did you mean %q?", key, d.spellKey(meant, t))
	}
	// These are the printed forms of null, and of zero or empty values.
	if !slices.Contains([]string{"<nil>", "false", "0", "", "map[]", "[]"}, fmt.Sprint(value)) {
		d.file.note("the setting %.60q is unknown, and is left out", key)
	}
	return nil
}

// intendedKey returns the JSON key of struct type t that a misspelled key probably means, or "".
func intendedKey(key string, t reflect.Type) string {
	normalizer := strings.NewReplacer("_", "", "-", "", " ", "", "messages", "msgs")
	spellings := map[string]string{}
	for _, name := range fieldNames(fieldsOf(t)) {
		spellings[normalizer.Replace(name)] = name
		spellings[strings.ToLower(nackName(name, t))] = name
	}
	key = normalizer.Replace(strings.ToLower(key))
	return cmp.Or(spellings[key], spellings[closestWord(key, slices.Sorted(maps.Keys(spellings)))])
}

// translateValue converts the value of one setting to the JSON form of type t, and checks that it decodes as t.
func (d dialect) translateValue(key string, value any, t reflect.Type) (_ any, err error) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch v := value.(type) {
	case object:
		if t.Kind() == reflect.Struct && !hasUnmarshaler(t) {
			return d.translate(v, t)
		}
	case []any:
		if t.Kind() != reflect.Slice {
			break
		}
		for i := range v {
			if v[i], err = d.translateValue(key, v[i], t.Elem()); err != nil {
				return value, err
			}
		}
	case string:
		// Text that is no duration or time gets to checkDecodes, whose error says what is expected.
		switch t {
		case durationType:
			if duration, err := spelling.ParseDuration(v); err == nil || errors.Is(err, spelling.ErrRange) {
				return duration, err
			}
		case timeType:
			if at, _ := parseScalar(v, t, true /* foreign: a JetStream API type */); at != nil {
				return at, nil
			}
		}
	}
	return value, checkDecodes(key, value, t)
}

// checkDecodes checks the value of a setting by decoding it into type t, as the JetStream client would.
func checkDecodes(key string, value any, t reflect.Type) error {
	b, _ := json.Marshal(value)
	if err := json.Unmarshal(b, reflect.New(t).Interface()); err != nil {
		return fmt.Errorf("%s cannot be %.60s: %s", key, b, describeExpected(t, err))
	}
	return nil
}

// describeExpected describes the values that type t accepts, for an error message.
func describeExpected(t reflect.Type, decodeErr error) string {
	switch kind := t.Kind(); {
	case t == timeType: // has its own unmarshaler too, but parseScalar describes it with an example
	case hasUnmarshaler(t):
		return decodeErr.Error()
	case kind == reflect.Slice:
		return "expected a list"
	case kind == reflect.Struct || kind == reflect.Map:
		return "expected keys with values"
	}
	// Only parseScalar's second result is needed, which describes the values of t.
	_, want := parseScalar("", t, true /* foreign: a JetStream API type */)
	return "expected " + cmp.Or(want, "a string")
}
