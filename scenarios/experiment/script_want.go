package experiment

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// This file decodes 'want', the response that a script step expects. Nested keys and dotted paths are flattened
// into a list of assertions, so these two are equivalent:
//
//	want: {state: {messages: {at_least: 3}}}
//	want: {state.messages: {at_least: 3}}
//
// Each path is resolved against the Go type of the response. That catches a misspelled field before the run, and
// determines how the expected value is parsed. The JetStream API omits many fields that are zero, so an assertion
// also carries the value that an omitted field stands for.
//
// The decoding methods do not return errors. They add each of the user's mistakes to [Problems], and continue.

var messageFieldsType = reflect.TypeFor[script.MessageFields]()

// responseType returns the type that describes the response to step s, or nil if its fields are unknown before
// the run.
func responseType(c call, s script.Step) reflect.Type {
	switch _, isRequestStep := c.(*request); {
	case s.Do == script.Received:
		return messageFieldsType
	// A 'request' step may go to any responder, so its reply need not be a publish ack.
	case s.Call().API == script.Publish && !isRequestStep:
		return reflect.TypeFor[script.PubAck]()
	}
	return script.APITypesOf(s.Call().API).Answer
}

// wantsError reports whether want, which may be nil, has an 'error' key with a value other than false.
func wantsError(want *yaml.Node) bool {
	if want == nil {
		return false
	}
	_, value := cutKey(want, "error")
	return value != nil && !strings.EqualFold(value.Value, "false")
}

// decodeWant decodes a 'want'. response is the type of the step's response, or nil if that is unknown.
func (p *Problems) decodeWant(n *yaml.Node, response reflect.Type) *script.Expectation {
	e := &script.Expectation{}
	problemsBefore := len(p.List)
	rest, within := cutKey(n, "within") // the mapping without this key, and the key's value
	if within != nil {
		decoded := p.decode(within, reflect.ValueOf(&e.Within).Elem(), field{name: "within"})
		if decoded == nil && !p.hasProblemAt(within.Line) {
			p.add(within, "within needs a duration such as 10s")
		}
	}
	rest, errorNode := cutKey(rest, "error")
	if wantsError(n) {
		e.Error = p.decodeWantedError(errorNode)
	}
	e.Fields = p.decodeAssertions(rest, responseField{typ: response, ofMessages: response == messageFieldsType})
	switch {
	case len(p.List) > problemsBefore: // the checks below would only repeat that mistake
	case errorNode == nil && len(e.Fields) == 0:
		p.add(n, "'want' names no field: to accept any successful answer, write {error: false}")
	case e.Error != "" && len(e.Fields) > 0:
		p.add(n, "'want' cannot combine an error with other fields: remove one or the other")
	}
	return e
}

var (
	errorCode = regexp.MustCompile(`^([1-5]\d\d|[1-9]\d{4})$`) // a status, or an err_code
	errorText = regexp.MustCompile(`\pL{3}`)                   // three letters in a row

	// yesOrNo lists words that say whether an error is wanted. Read as a part of a description, they could match by
	// accident: "not" occurs in "stream not found".
	yesOrNo = []string{"yes", "off", "not", "non", "nil", "null", "none", "any", "error", "no error", "success"}
)

// decodeWantedError decodes a value of 'error' other than false: true, an error code, or part of an error
// description.
func (p *Problems) decodeWantedError(n *yaml.Node) string {
	text := strings.ToLower(strings.TrimSpace(n.Value))
	isCode := errorCode.MatchString(text)
	isText := errorText.MatchString(text) && numberOf(text, "") == "" && !slices.Contains(yesOrNo, text)
	if !p.rejectAmbiguous(n, reflect.TypeFor[string](), "error") && !isCode && !isText {
		p.add(n, "error cannot be %q: write true for any error, false for no error, a code such as 10071, or words "+
			"of its description such as \"not found\"", n.Value)
	}
	return text
}

// A responseField is a position within a response: the whole response if path is empty, and otherwise a field.
type responseField struct {
	path, name string       // such as "state.messages" and "messages"
	parentPath string       // path of the enclosing object or list item
	typ        reflect.Type // nil if it is unknown
	ofMessages bool         // the response is a [script.MessageFields], whose lists have an item for each message
	inOptional bool         // the field is inside an object or list that a response may lack
	isMapEntry bool         // the field is an entry of a map, such as a header
}

// decodeAssertions decodes a mapping whose keys are paths below at, or the comparisons at_least, at_most and
// not.
func (p *Problems) decodeAssertions(n *yaml.Node, at responseField) (assertions []script.Field) {
	p.eachPair(n, "want", func(key, value *yaml.Node) {
		value = cmp.Or(value.Alias, value)
		// The application chooses the keys of a map such as metadata, so a key may be called not or count. Quotes mark
		// such a word as a map key.
		isMapKey := at.is(reflect.Map) && isQuoted(key)
		isComparison := slices.Contains([]string{script.AtLeast, script.AtMost, script.Not}, key.Value)
		if at.path != "" && isComparison && !isMapKey {
			assertions = append(assertions, p.decodeAssertion(value, at, key.Value))
			return
		}
		switch next, err := at.follow(key.Value); {
		case err != nil:
			p.add(key, "%v", err)
		case next.isMapEntry && next.name == "count" && !isMapKey:
			p.add(key, `%s may mean a number of entries, or the entry called count: for the entry write {%s: {"count": `+
				`...}}; the number of a stream's subjects is num_subjects`, next.path, strings.TrimSuffix(next.path, ".count"))
		case value.Kind == yaml.MappingNode && len(value.Content) > 0:
			assertions = append(assertions, p.decodeAssertions(value, next)...)
		default:
			assertions = append(assertions, p.decodeAssertion(value, next, ""))
		}
	})
	return assertions
}

// decodeAssertion decodes one assertion about a field. test is the comparison, or "" for equality.
func (p *Problems) decodeAssertion(n *yaml.Node, at responseField, test string) script.Field {
	// Default applies if the reply has the enclosing object (In) but lacks the field. An empty Want means "absent".
	f := script.Field{Path: at.path, Test: test, In: at.parentPath, Default: at.valueIfOmitted(), Want: script.Values{}}
	if at.name == "bytes" {
		at.name = "size" // only the names that isSize lists may have a unit, as in 10MB
	}
	if p.wantsAbsent(n, at) {
		return f
	}
	items := []*yaml.Node{n}
	itemType := at.typ
	if at.is(reflect.Slice) {
		itemType = at.typ.Elem()
	}
	// A list after "not" names the values that are excluded.
	if n.Kind == yaml.SequenceNode && (at.typ == nil || at.is(reflect.Slice) || test == script.Not) {
		items = n.Content
	}
	for _, item := range items {
		item = cmp.Or(item.Alias, item)
		if isHeader := at.ofMessages && at.isMapEntry; isHeader && item.Tag == "!!null" && item.Value != "" {
			f.Want = append(f.Want, script.Value{}) // this message lacks the header
		} else {
			f.Want = append(f.Want, p.decodeWantedValue(item, itemType, at))
		}
	}
	// A header that no message has is absent as a whole.
	if at.ofMessages && !slices.ContainsFunc(f.Want, func(v script.Value) bool { return v.Type != script.TypeAbsent }) {
		f.Want = script.Values{}
	}
	return f
}

// wantsAbsent reports whether n says that a field is absent. It also returns true after it has recorded a problem.
// The meaning of n depends on how it is written (rows) and on the field's type (columns):
//
//	             text    list of text   other list, object, time or pointer
//	null         absent  absent         absent
//	none         error   absent (*)     absent
//	"none"       text    text           absent
//
// (*) In received messages it is an error. For a field that is never absent, null is an error and none is a value.
func (p *Problems) wantsAbsent(n *yaml.Node, at responseField) bool {
	omitted := at.valueIfOmitted()
	mayBeAbsent := omitted == nil || omitted.Type == script.TypeAbsent || at.inOptional
	if n.Tag == "!!null" && n.Value != "" { // null or ~, but not a forgotten value
		if !mayBeAbsent {
			p.add(n, "%s is never absent: if the server omits it, its value is %v", at.path, omitted)
		}
		return true
	}
	if n.Kind != yaml.ScalarNode || n.Value != script.None || at.typ == nil || !mayBeAbsent {
		return false
	}
	isTextList := at.typ == reflect.TypeFor[[]string]()
	// The value is the word none. In quotes it means absent only for a field that cannot hold that text.
	if isQuoted(n) {
		return !isTextList && at.absentIfOmitted()
	}
	if at.is(reflect.String) || isTextList && at.ofMessages {
		p.add(n, `%s cannot be none, which may mean two things: write null for no value, or "none" for that text`, at.name)
		return true
	}
	return at.absentIfOmitted()
}

func (at responseField) is(kind reflect.Kind) bool { return at.typ != nil && at.typ.Kind() == kind }

// absentIfOmitted reports whether the field is a list, an object, a time or a pointer. If the server omits such
// a field, it counts as absent and not as zero.
func (at responseField) absentIfOmitted() bool {
	return slices.ContainsFunc([]reflect.Kind{reflect.Slice, reflect.Map, reflect.Struct, reflect.Pointer}, at.is)
}

// valueIfOmitted returns the value that the field has if the server omits it, for [script.Field.Default]. It
// returns nil if the field's type is unknown.
func (at responseField) valueIfOmitted() *script.Value {
	switch {
	case at.typ == nil:
		return nil
	case at.absentIfOmitted(), at.isMapEntry && at.is(reflect.String): // the server does not omit empty metadata
		return &script.Value{}
	}
	return new(typedValue(reflect.Zero(at.typ)))
}

// follow returns the field at a path below at, such as "sources.0.lag". Within a map, the whole remaining path
// is the key, because keys such as subjects contain dots.
func (at responseField) follow(path string) (responseField, error) {
	t := at.typ
	if at.is(reflect.Pointer) {
		t = t.Elem()
		at.inOptional = true
	}
	name, rest, _ := strings.Cut(path, ".")
	_, indexErr := strconv.ParseUint(name, 10, 16) // nil if name is a list index
	// The lists of a [script.MessageFields] can be compared only as a whole, so they have no index and no count.
	switch isList := at.is(reflect.Slice) && !at.ofMessages; {
	case path == "" || strings.HasSuffix(path, "."):
		return at, fmt.Errorf("the path %q must end with a field name", path)
	case t == nil: // without a type, the path cannot be checked
		name, rest = path, ""
	case at.path == "state.subjects" && slices.ContainsFunc(strings.Split(path, "."), isWildcard):
		return at, fmt.Errorf("subjects has one entry per stored subject, so the wildcard %s cannot match: name one subject",
			path)
	case t.Kind() == reflect.Map:
		name, rest = path, ""
		at.typ = t.Elem()
		at.isMapEntry = true
	case isList && name == "count":
		at.typ = reflect.TypeFor[int]()
	case isList && indexErr == nil:
		at.typ = t.Elem()
		at.parentPath = joinPath(at.path, name)
		at.inOptional = true
	case isList:
		return at, fmt.Errorf("%s is a list: write %[1]s.0.%s for its first item, or %[1]s.count", at.path, path)
	case t.Kind() != reflect.Struct:
		return at, fmt.Errorf("%s takes a value, or at_least, at_most or not; it has no field %q", at.path, name)
	default:
		f, ok := findField(fieldsOf(t), name)
		if !ok {
			return at.followShorthand(t, name, path)
		}
		at.typ = f.typ
		at.parentPath = at.path
	}
	at.path = joinPath(at.path, name)
	at.name = name
	if rest == "" {
		return at, nil
	}
	return at.follow(rest)
}

func isWildcard(token string) bool { return token == "*" || token == ">" }

func joinPath(object, field string) string { return strings.TrimPrefix(object+"."+field, ".") }

// followShorthand resolves a name that is not a field of t. "value" and "revision" are key-value terms for
// "data" and "seq", and the prefix "state." may be omitted. Any other name is an error.
func (at responseField) followShorthand(t reflect.Type, name, path string) (responseField, error) {
	keys := fieldsOf(t)
	if f, ok := findField(keys, map[string]string{"value": "data", "revision": "seq"}[path]); ok {
		return at.follow(f.name)
	}
	if state, ok := findField(keys, "state"); ok {
		keys = append(keys, fieldsOf(state.typ)...)
		if slices.Contains(fieldNames(keys), name) {
			return at.follow("state." + path)
		}
	}
	known := fieldNames(keys)
	if at.path == "" {
		known = append(known, "error", "within")
	}
	return at, fmt.Errorf("%s has no field %q%s", cmp.Or(at.path, "the answer"), name,
		cmp.Or(didYouMean(name, known), "; use "+strings.Join(known, ", ")))
}
