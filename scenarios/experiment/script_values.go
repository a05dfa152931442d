package experiment

import (
	"encoding/base64"
	"encoding/json"
	"math/big"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/base/spelling"
)

// This file decodes the scalars in a script: the values that a step sends, and the values that it expects.
//
// The type of the field decides how a word is read, not YAML's guess: "data: 007" is three characters, and
// "max_age: 1h" is a duration. A spelling that a reader could understand in two ways is refused.
//
// A script is an experiment's fixed list of client calls and faults. Mistakes are collected in [Problems], so that the
// user sees all of them at once.

// A payload is the data of a message. Unlike other text, it may be written as !!binary.
type payload string

var payloadType = reflect.TypeFor[payload]()

// isQuoted reports whether n is explicitly text: quoted, a block scalar, or tagged !!str.
func isQuoted(n *yaml.Node) bool {
	const styles = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle
	return n.Style&styles != 0 || n.Style&yaml.TaggedStyle != 0 && n.Tag == "!!str"
}

// rejectAmbiguous records a problem and returns true if a scalar in a script does not clearly denote one value
// of type t. t is nil if the type is unknown.
func (p *Problems) rejectAmbiguous(n *yaml.Node, t reflect.Type, name string) bool {
	isText := t != nil && t.Kind() == reflect.String
	// The two readings differ only for a leading zero: 010 is 10 or 8.
	decimal, decimalErr := strconv.ParseInt(n.Value, 10, 64)
	octal, octalErr := strconv.ParseInt(n.Value, 0, 64)
	switch {
	case n.Tag == "!!binary" && t != payloadType:
		p.add(n, "%s cannot be !!binary: only a message's data or value can", name)
	case n.Style&yaml.TaggedStyle != 0 && !slices.Contains(standardTags, n.Tag):
		p.add(n, "%s begins with %s, which YAML reads as a tag: put the text in quotes", name, n.Tag)
	case n.Tag == "!!null" && t == payloadType:
		p.add(n, `%s is null: write "" for an empty payload, put text in quotes, or leave the key out`, name)
	case isText || isQuoted(n) || decimalErr != nil || octalErr != nil || decimal == octal:
		return false
	default:
		p.add(n, "%s cannot be %s, which YAML reads as octal: write %d or %d, or put text in quotes", name, n.Value,
			decimal, octal)
	}
	return true
}

var standardTags = []string{"!!str", "!!int", "!!float", "!!bool", "!!null", "!!timestamp", "!!binary"}

// decodeBinary returns the bytes of a !!binary scalar.
func (p *Problems) decodeBinary(n *yaml.Node, name string) string {
	data, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(n.Value), ""))
	if err != nil {
		p.add(n, "%s is !!binary, so it must be base64: %v", name, err)
	}
	return string(data)
}

// rejectNumberVar reports each "${N}", the placeholder for a message's number, in a part of a step where it would not
// be replaced. n may be nil.
func (p *Problems) rejectNumberVar(n *yaml.Node) {
	if n == nil {
		return
	}
	if strings.Contains(n.Value, "${N}") {
		p.add(n, "${N} is replaced only in the messages of publish, put and delete: in %.40q, write the number", n.Value)
	}
	p.rejectNumberVar(n.Alias)
	for _, child := range n.Content {
		p.rejectNumberVar(child)
	}
}

// placeholder matches the start of the placeholders that are expanded in payloads: ${N} and {now+2s}.
var placeholder = regexp.MustCompile(`\$\{N\}|\{now[+-]`)

// decodeBinaryPayload decodes a !!binary payload, and rejects bytes that happen to look like a placeholder.
func (p *Problems) decodeBinaryPayload(n *yaml.Node, name string) string {
	data := p.decodeBinary(n, name)
	if found := placeholder.FindString(data); found != "" {
		p.add(n, "the binary %s contains %q, which would be replaced: change these bytes, or write text", name, found)
	}
	return data
}

// decodeWantedValue decodes the expected value of target, a field or list item of a reply, into the form that a run
// compares. t is its type, or nil if the type is unknown.
func (p *Problems) decodeWantedValue(n *yaml.Node, t reflect.Type, target responseField) script.Value {
	if t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if target.ofMessages && target.path == "data" { // the payload of a received message
		t = payloadType
	}
	switch _, isRelative := parseRelativeTime(n.Value); {
	case isRelative && t == timeType:
		p.add(n, "%s cannot be %q: a wanted time must be a date", target.name, n.Value)
		return script.Value{}
	case n.Kind != yaml.ScalarNode || n.Tag == "!!null":
		p.add(n, "%s needs a single value", target.name)
		return script.Value{}
	case p.rejectAmbiguous(n, t, target.name):
		return script.Value{}
	case n.Tag == "!!binary":
		return script.TextValue(p.decodeBinary(n, target.name))
	case t == nil:
		return p.untypedValue(n, target.name)
	case t.Kind() == reflect.Map, t.Kind() == reflect.Struct && t != timeType:
		p.add(n, "%s is an object: name one of its keys, or write null if it must be absent; put a key called not, "+
			"at_least or at_most in quotes", target.path)
		return script.Value{}
	}
	if number, err := strconv.ParseUint(n.Value, 10, 64); err == nil && t.Kind() == reflect.Uint64 {
		return typedValue(reflect.ValueOf(number)) // p.decode stops at the largest int64
	}
	value := reflect.New(t).Elem()
	// hasJSONTag marks a key of the JetStream API, as opposed to one of the experiment file itself.
	p.decode(n, value, field{name: target.name, hasJSONTag: true})
	return typedValue(value)
}

// typedValue converts a Go value to the form in which it is compared with a response.
func typedValue(v reflect.Value) script.Value {
	encoded, _ := json.Marshal(v.Interface()) // cannot fail: a decoded value
	value := script.JSONValue(encoded)
	switch v.Type() {
	case durationType:
		value.Type = script.TypeDuration
	case timeType:
		value.Type = script.TypeTime
	}
	return value
}

// untypedValue decodes the expected value of a field whose type is unknown until the response arrives. An
// unquoted value keeps each interpretation that it allows: text, number and time.
func (p *Problems) untypedValue(n *yaml.Node, name string) script.Value {
	if isQuoted(n) {
		return script.TextValue(n.Value)
	}
	if slices.Contains([]string{"yes", "no", "on", "off"}, strings.ToLower(n.Value)) {
		p.add(n, "%s cannot be %s, which may be a boolean or text: write true or false, or %[2]q in quotes", name, n.Value)
	}
	value := script.Value{Type: script.TypeUntyped, Text: n.Value, Number: numberOf(n.Value, name)}
	if at, err := spelling.ParseTime(n.Value); err == nil {
		value.Time = at.Format(time.RFC3339Nano)
	}
	return value
}

// numberOf returns the numeric value of word in decimal, or "" if it has none. A duration is converted to
// nanoseconds and a size to bytes. If name is the key of a size, word is never read as a duration.
func numberOf(word, name string) string {
	// Rat is nil unless word is a decimal number already.
	if (script.Value{Type: script.TypeNumber, Text: word}).Rat() != nil {
		return word
	}
	if number, ok := new(big.Int).SetString(word, 0); ok { // such as 0x10 or 1_000
		return number.String()
	}
	if d, err := spelling.ParseDuration(word); err == nil && !isSize(name) {
		return strconv.FormatInt(int64(d), 10)
	}
	if size, err := spelling.ParseSize(word); err == nil {
		return strconv.FormatInt(size, 10)
	}
	return ""
}
