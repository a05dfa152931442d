package script

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// This file defines the typed values that expectations and replies are made of, and how they are compared.
// It is copied into exported tests, so it imports only the standard library.
//
// An expectation is the answer that a script's step wants, such as {config.max_age: 1h}, and a reply is the answer that
// it got. An exported test is a standalone Go test that is generated from a script.

// A ValueType says how to read [Value.Text]. The zero ValueType means that the value is absent.
type ValueType string

// The types of values.
const (
	TypeAbsent   ValueType = ""
	TypeBool     ValueType = "bool"
	TypeNumber   ValueType = "number"   // in decimal, with all its digits
	TypeDuration ValueType = "duration" // in nanoseconds, as in the JetStream API
	TypeTime     ValueType = "time"     // in RFC 3339
	TypeText     ValueType = "text"
	TypeBinary   ValueType = "binary" // bytes that are not UTF-8, in base64

	// TypeUntyped is an unquoted word for a field whose type was not known before the run. Like an untyped constant
	// in Go, the word takes the type of the value that it is compared with.
	TypeUntyped ValueType = "untyped"
	// TypeNested is an object or a list in an answer, with its JSON as Text. It equals no wanted value.
	TypeNested ValueType = "nested"
)

// None is how an absent value or an empty list is printed.
const None = "none"

// A Value is a single value that a script wants, or that an answer has. The zero Value is absent.
type Value struct {
	Type ValueType `json:"type,omitempty"`
	Text string    `json:"text,omitempty"`
	// Number is what an untyped word means if the answer has a number: 3600000000000 for 1h. It may be empty.
	Number string `json:"number,omitempty"`
	// Time is what an untyped word means if the answer has a time, in RFC 3339. It may be empty.
	Time string `json:"time,omitempty"`
}

// TextValue returns the value of a payload, a subject or any other sequence of bytes.
func TextValue(text string) Value {
	if !utf8.ValidString(text) {
		return Value{Type: TypeBinary, Text: base64.StdEncoding.EncodeToString([]byte(text))}
	}
	return Value{Type: TypeText, Text: text}
}

// JSONValue returns the value that valid JSON encodes. Null and empty input are absent.
func JSONValue(encoded []byte) Value {
	encoded = bytes.TrimSpace(encoded)
	text := string(encoded)
	switch {
	case text == "" || text == "null":
		return Value{}
	case text == "true" || text == "false":
		return Value{Type: TypeBool, Text: text}
	case decimalNumber.MatchString(text):
		return Value{Type: TypeNumber, Text: text}
	case json.Unmarshal(encoded, &text) == nil:
		return TextValue(text)
	}
	return Value{Type: TypeNested, Text: text}
}

// decimalNumber limits the exponent, so that a payload cannot make exact arithmetic arbitrarily slow.
var decimalNumber = regexp.MustCompile(`^[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d{1,3})?$`)

// Rat returns the value as an exact number, or nil if it is not numeric. A float64 would round sequence numbers above
// 2^53. Text that spells a number counts as numeric, so that a limit can apply to a payload or a header.
func (v Value) Rat() *big.Rat {
	digits := v.Text
	if v.Type == TypeUntyped {
		digits = v.Number
	}
	if v.Type == TypeBinary || !decimalNumber.MatchString(digits) {
		return nil
	}
	number, _ := new(big.Rat).SetString(digits)
	return number
}

// matches reports whether got, a value in an answer, equals the wanted value v. sameType is false if v could
// not equal any value of got's type.
func (v Value) matches(got Value) (equal, sameType bool) {
	untyped := v.Type == TypeUntyped
	// The unquoted word none means absent, except where the answer has text, which could be that word.
	if untyped && v.Text == None && got.Type != TypeText {
		v = Value{}
	}
	if v.Type == TypeAbsent || got.Type == TypeAbsent {
		return v.Type == got.Type, true
	}
	switch got.Type {
	case TypeBool:
		word := strings.ToLower(v.Text)
		sameType = v.Type == TypeBool || untyped && (word == "true" || word == "false")
		return sameType && word == got.Text, sameType
	case TypeNumber:
		wanted, actual := v.Rat(), got.Rat()
		sameType = v.Type != TypeText && wanted != nil && actual != nil
		return sameType && wanted.Cmp(actual) == 0, sameType
	case TypeText, TypeBinary:
		if v.Type == TypeTime {
			return sameInstant(v.Text, got.Text), true
		}
		if untyped {
			return TextValue(v.Text) == got || sameInstant(v.Time, got.Text), true
		}
		return v == got, v.Type == TypeText || v.Type == TypeBinary
	default:
		return false, false
	}
}

// sameInstant reports whether a and b are the same time, possibly in different time zones.
func sameInstant(a, b string) bool {
	first, errFirst := time.Parse(time.RFC3339Nano, a)
	second, errSecond := time.Parse(time.RFC3339Nano, b)
	return errFirst == nil && errSecond == nil && first.Equal(second)
}

// plainText matches text that cannot be mistaken for a number, a duration or a list.
var plainText = regexp.MustCompile(`^[\pL$_][^\s,;"\pC]*$`)

// String prints the value as a script would spell it. Text is quoted if it could be mistaken for another value.
func (v Value) String() string {
	switch v.Type {
	case TypeAbsent:
		return None
	case TypeBinary:
		return "!!binary " + v.Text
	case TypeDuration:
		if nanoseconds, err := strconv.ParseInt(v.Text, 10, 64); err == nil {
			return time.Duration(nanoseconds).String()
		}
	case TypeText:
		// JSONValue returns TypeNested for any text that is not a JSON scalar.
		spellsScalar := JSONValue([]byte(v.Text)).Type != TypeNested
		if v.Text == None || spellsScalar || !plainText.MatchString(v.Text) {
			return strconv.Quote(v.Text)
		}
	default:
	}
	return v.Text
}

// Values are the items of a list, or a single value. A list without items is absent, because the server leaves
// empty lists out of its answers.
type Values []Value

// orAbsent turns an empty list into one absent value, so that a test of each item does not hold vacuously.
func (vs Values) orAbsent() Values {
	if len(vs) == 0 {
		return Values{{}}
	}
	return vs
}

// String separates the values with commas.
func (vs Values) String() string {
	var items []string
	for _, v := range vs.orAbsent() {
		items = append(items, v.String())
	}
	return strings.Join(items, ", ")
}
