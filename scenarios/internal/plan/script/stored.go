package script

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// This file implements the JSON encoding of a script where it differs from the in-memory form: binary payloads, and the
// text form of wanted values.
//
// A wanted value is what a [Field] of a step's answer is compared with, such as the 3 in {state.messages: 3}.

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

// A storedField has the typed values under "want" and "default", and the same values as text under "value" and "zero".
// Release 0.7.0 had only the text, and programs that read its plans rely on those keys.
type storedField struct {
	typedField
	Value *string `json:"value"`
	Zero  string  `json:"zero,omitempty"`
}

type typedField Field // without the methods of Field

// MarshalJSON writes a [storedField].
func (f Field) MarshalJSON() ([]byte, error) {
	stored := storedField{typedField: typedField(f), Value: new(asText(f.Want.orAbsent()...))}
	if f.Want == nil {
		stored.Want = Values{}
	}
	if f.Default != nil {
		stored.Zero = asText(*f.Default)
	}
	return json.Marshal(stored)
}

// UnmarshalJSON reads a [storedField]. Either form of a value is enough.
func (f *Field) UnmarshalJSON(encoded []byte) error {
	var stored storedField
	if err := decodeStrictly(encoded, &stored); err != nil {
		return err
	}
	*f = Field(stored.typedField)
	switch {
	case stored.Value == nil && f.Want == nil:
		return fmt.Errorf(`the expected field %s needs either "want" or "value"`, f.Path)
	case f.Want == nil:
		for item := range strings.SplitSeq(*stored.Value, ", ") {
			f.Want = append(f.Want, valueFromText(item))
		}
	case stored.Value != nil && *stored.Value != asText(f.Want.orAbsent()...):
		return fmt.Errorf(`the expected field %s has a "value" that differs from its "want": remove one`, f.Path)
	}
	if f.Default == nil && stored.Zero != "" {
		f.Default = new(defaultFromText(stored.Zero))
	}
	return nil
}

// asText returns the text form of values. It undoes valueFromText and defaultFromText.
func asText(values ...Value) string {
	var items []string
	for _, v := range values {
		text := v.Text
		switch {
		case v.Type == TypeAbsent:
			text = None
		case text == "" || strings.Contains(text, ", "):
			text = strings.ReplaceAll(strconv.Quote(text), ", ", `,\ `)
		}
		items = append(items, text)
	}
	return strings.Join(items, ", ")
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

// decodeStrictly decodes JSON and rejects unknown keys. The plan's decoder rejects them too, but encoding/json does not
// pass that setting on to UnmarshalJSON methods.
func decodeStrictly[T any](encoded []byte, into *T) error {
	d := json.NewDecoder(bytes.NewReader(encoded))
	d.DisallowUnknownFields()
	return d.Decode(into)
}
