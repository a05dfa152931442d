package script

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// This file has the parts of a script's JSON form that differ from its form in memory.

// MarshalJSON writes a payload that is not UTF-8 in base64, under the key "binary". As a JSON string the payload
// would have its invalid bytes replaced.
func (s Step) MarshalJSON() ([]byte, error) {
	stored := storedStep{stepFields: stepFields(s)}
	if !utf8.ValidString(s.Data) {
		stored.Data, stored.Binary = "", []byte(s.Data)
	}
	return json.Marshal(stored)
}

// UnmarshalJSON reads what MarshalJSON writes.
func (s *Step) UnmarshalJSON(encoded []byte) error {
	var stored storedStep
	if err := decodeStrictly(encoded, &stored); err != nil {
		return err
	}
	*s = Step(stored.stepFields)
	if stored.Binary != nil {
		if s.Data != "" {
			return fmt.Errorf(`the step on %s has both "data" and "binary": remove one`, s.Subject)
		}
		s.Data = string(stored.Binary)
	}
	return nil
}

type (
	stepFields Step // without the methods of Step
	storedStep struct {
		stepFields
		Binary []byte `json:"binary,omitempty"`
	}
)

// UnmarshalJSON also reads the fields of release 0.7.0, which have text under "value" and "zero" instead of typed
// values under "want" and "default".
func (f *Field) UnmarshalJSON(encoded []byte) error {
	type typed Field // without this method
	var stored struct {
		typed
		Value *string `json:"value"`
		Zero  string  `json:"zero"`
	}
	if err := decodeStrictly(encoded, &stored); err != nil {
		return err
	}
	*f = Field(stored.typed)
	if (stored.Value == nil) == (f.Want == nil) {
		return fmt.Errorf(`the expected field %s needs either "want" or "value"`, f.Path)
	}
	if stored.Value != nil {
		for item := range strings.SplitSeq(*stored.Value, ", ") {
			f.Want = append(f.Want, valueFromText(item))
		}
	}
	if stored.Zero != "" {
		f.Default = new(defaultFromText(stored.Zero))
	}
	return nil
}

// valueFromText converts one item of a "value". Release 0.7.0 did not store the item's type, so the item is untyped.
// The release quoted only text that was empty or contained ", ", and wrote that separator as `,\ `.
func valueFromText(item string) Value {
	text, err := strconv.Unquote(strings.ReplaceAll(item, `,\ `, ", "))
	if item == `""` || err == nil && strings.Contains(text, ", ") {
		return TextValue(text)
	}
	v := Value{Type: TypeUntyped, Text: item}
	if decimalNumber.MatchString(item) {
		v.Number = item
	}
	return v
}

// defaultFromText converts a "zero", which is none, 0, false, "" in quotes, or the name of a default such as explicit.
func defaultFromText(zero string) Value {
	switch {
	case zero == None:
		return Value{}
	case json.Valid([]byte(zero)):
		return JSONValue([]byte(zero))
	}
	return TextValue(zero)
}

// decodeStrictly refuses unknown keys. The decoder of a plan does too, but its setting does not reach UnmarshalJSON.
func decodeStrictly[T any](encoded []byte, into *T) error {
	d := json.NewDecoder(bytes.NewReader(encoded))
	d.DisallowUnknownFields()
	return d.Decode(into)
}
