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

	"github.com/unibus/unibus/sut/spelling"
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
		var err error
		text, _ := settings[key].(string)
		switch value := settings[key]; {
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
		if t.Kind() == reflect.Struct && !readsItself(t) { // readsItself: t has its own unmarshaler
			return d.translate(v, t)
		}
	case []any:
		for i := 0; t.Kind() == reflect.Slice && i < len(v) && err == nil; i++ {
			v[i], err = d.translateValue(key, v[i], t.Elem())
		}
	case string:
		duration, err := spelling.ParseDuration(v)
		// Other text falls through to the check below, whose error says what is expected.
		if t == durationType && (err == nil || errors.Is(err, spelling.ErrRange)) {
			return duration, err
		}
		// scalar parses a word as type t, and returns nil if it cannot.
		if at, _ := scalar(v, t, true /* foreign: a JetStream API type */); t == timeType && at != nil {
			return at, nil
		}
	}
	// Unless an item of a list has failed above, check the value by decoding it as the JetStream client would.
	if b, _ := json.Marshal(value); err == nil {
		if decodeErr := json.Unmarshal(b, reflect.New(t).Interface()); decodeErr != nil {
			err = fmt.Errorf("%s cannot be %.60s: %s", key, b, describeExpected(t, decodeErr))
		}
	}
	return value, err
}

// describeExpected describes the values that type t accepts, for an error message.
func describeExpected(t reflect.Type, decodeErr error) string {
	switch kind := t.Kind(); {
	case t == timeType: // has its own unmarshaler too, but scalar describes it with an example
	case readsItself(t):
		return decodeErr.Error()
	case kind == reflect.Slice:
		return "expected a list"
	case kind == reflect.Struct || kind == reflect.Map:
		return "expected keys with values"
	}
	// Only scalar's second result is needed, which describes the values of t.
	_, want := scalar("", t, true /* foreign: a JetStream API type */)
	return "expected " + cmp.Or(want, "a string")
}
