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

// dialect is how a file spells the settings of the JetStream API.
type dialect struct {
	file       *objectFile
	nack       bool // keys have the names of NACK resources
	fromServer bool // an unknown key is a setting of a newer release, and no typo
}

// translate returns settings as the JSON of a struct has them.
func (d dialect) translate(settings object, t reflect.Type) (object, error) {
	if d.nack {
		nestExternal(settings)
	}
	out, known := object{}, fields(t)
	var mistakes []error
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		at := slices.IndexFunc(known, func(f field) bool { return strings.EqualFold(d.spell(f.name, t), key) })
		var err error
		text, _ := settings[key].(string)
		switch value := settings[key]; {
		case at < 0:
			err = d.unknown(key, value, t)
		case hasUnit(known[at].name, text):
			out[known[at].name], err = spelling.ParseSize(text)
		case value != nil && value != "":
			out[known[at].name], err = d.value(key, value, known[at].typ)
		}
		if err != nil {
			mistakes = append(mistakes, err)
		}
		if len(mistakes) == maxWords {
			break
		}
	}
	return out, errors.Join(mistakes...)
}

func (d dialect) spell(key string, in reflect.Type) string {
	if d.nack {
		return nackName(key, in)
	}
	return key
}

// unknown refuses a key that stands for a known one. Any other key is left out, with a note.
func (d dialect) unknown(key string, value any, t reflect.Type) error {
	if len(d.file.notes) >= maxProblems {
		return fmt.Errorf("it has more than %d unknown settings, such as %q", maxProblems, key)
	}
	if meant := intended(key, t); meant != "" && !d.fromServer {
		return fmt.Errorf("there is no setting %q; did you mean %q?", key, d.spell(meant, t))
	}
	if !slices.Contains([]string{"<nil>", "false", "0", "", "map[]", "[]"}, fmt.Sprint(value)) {
		d.file.note("the setting %.60q is unknown, and is left out", key)
	}
	return nil
}

// intended returns the key of a struct that a misspelt one stands for, or "".
func intended(key string, t reflect.Type) string {
	bare := strings.NewReplacer("_", "", "-", "", " ", "", "messages", "msgs")
	spellings := map[string]string{}
	for _, name := range names(fields(t)) {
		spellings[bare.Replace(name)], spellings[strings.ToLower(nackName(name, t))] = name, name
	}
	key = bare.Replace(strings.ToLower(key))
	return cmp.Or(spellings[key], spellings[closest(key, slices.Sorted(maps.Keys(spellings)))])
}

func (d dialect) value(key string, value any, t reflect.Type) (_ any, err error) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch v := value.(type) {
	case object:
		if t.Kind() == reflect.Struct && !readsItself(t) {
			return d.translate(v, t)
		}
	case []any:
		for i := 0; t.Kind() == reflect.Slice && i < len(v) && err == nil; i++ {
			v[i], err = d.value(key, v[i], t.Elem())
		}
	case string:
		duration, err := spelling.ParseDuration(v)
		if t == durationType && (err == nil || errors.Is(err, spelling.ErrRange)) {
			return duration, err
		}
		if at, _ := scalar(v, t, true); t == timeType && at != nil {
			return at, nil
		}
	}
	if b, _ := json.Marshal(value); err == nil { // a plain value
		if wrong := json.Unmarshal(b, reflect.New(t).Interface()); wrong != nil {
			err = fmt.Errorf("%s cannot be %.60s: %s", key, b, expected(t, wrong))
		}
	}
	return value, err
}

// expected says what a type takes.
func expected(t reflect.Type, refusal error) string {
	switch kind := t.Kind(); {
	case t == timeType:
	case readsItself(t):
		return refusal.Error()
	case kind == reflect.Slice:
		return "it is a list"
	case kind == reflect.Struct || kind == reflect.Map:
		return "it has keys with values"
	}
	_, want := scalar("", t, true)
	return "it is " + cmp.Or(want, "a string")
}
