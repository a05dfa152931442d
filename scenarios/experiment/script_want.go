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

var messageFields = reflect.TypeFor[script.MessageFields]()

// answerOf returns the type that has the fields of a step's answer, or nil if only the run can tell them.
func answerOf(c call, s script.Step) reflect.Type {
	switch _, raw := c.(*request); {
	case s.Do == script.Received:
		return messageFields
	case s.Call().API == script.Publish && !raw:
		return reflect.TypeFor[script.PubAck]()
	}
	return script.FormOf(s.Call().API).Answer
}

func wantsError(want *yaml.Node) bool {
	if want == nil {
		return false
	}
	_, e := cutKey(want, "error")
	return e != nil && !strings.EqualFold(e.Value, "false")
}

func (p *Problems) decodeWant(n *yaml.Node, answer reflect.Type) *script.Expectation {
	e, before := &script.Expectation{}, len(p.List)
	rest, within := cutKey(n, "within")
	if within != nil && p.decode(within, reflect.ValueOf(&e.Within).Elem(), field{name: "within"}) == nil &&
		!p.has(within.Line) {
		p.add(within, "within needs a duration such as 10s")
	}
	rest, refusal := cutKey(rest, "error")
	if wantsError(n) {
		e.Error = p.wantedError(refusal)
	}
	e.Fields = p.wantedIn(rest, place{typ: answer, ofMessages: answer == messageFields})
	switch {
	case len(p.List) > before:
	case refusal == nil && len(e.Fields) == 0:
		p.add(n, "want names no field; for any answer but an error, write {error: false}")
	case e.Error != "" && len(e.Fields) > 0:
		p.add(n, "an answer with an error has no other fields")
	}
	return e
}

var (
	errorCode = regexp.MustCompile(`^([1-5]\d\d|[1-9]\d{4})$`) // a status, or an err_code
	errorText = regexp.MustCompile(`\pL{3}`)

	// yesOrNo lists words that say whether an error is wanted. Read as a part of a description, they could match by
	// accident: "not" occurs in "stream not found".
	yesOrNo = []string{"yes", "off", "not", "non", "nil", "null", "none", "any", "error", "no error", "success"}
)

// wantedError reads the value of the key "error", unless that value is false.
func (p *Problems) wantedError(n *yaml.Node) string {
	text := strings.ToLower(strings.TrimSpace(n.Value))
	isCode := errorCode.MatchString(text)
	isText := errorText.MatchString(text) && numberOf(text, "") == "" && !slices.Contains(yesOrNo, text)
	if !p.isAmbiguous(n, reflect.TypeFor[string](), "error") && !isCode && !isText {
		p.add(n, "error cannot be %q: write true for any error, false for no error, a code such as 10071, or words "+
			"of its description such as \"not found\"", n.Value)
	}
	return text
}

// A place is a field of an answer.
type place struct {
	path, name string
	in         string       // see [script.Field]
	typ        reflect.Type // nil if it is unknown
	ofMessages bool         // the answer is a list of messages
	inOptional bool         // the field is inside an object or a list that an answer may lack
	isEntry    bool         // the field is an entry of a map, such as a header
}

// wantedIn reads a mapping of further fields, or of tests.
func (p *Problems) wantedIn(n *yaml.Node, at place) (all []script.Field) {
	p.pairs(n, "want", func(key, value *yaml.Node) {
		value = cmp.Or(value.Alias, value)
		// The keys of a map are the application's names, so quotes set them apart from "not" and "count".
		isName := at.is(reflect.Map) && isQuoted(key)
		isTest := slices.Contains([]string{script.AtLeast, script.AtMost, script.Not}, key.Value)
		if at.path != "" && isTest && !isName {
			all = append(all, p.wanted(value, at, key.Value))
			return
		}
		switch next, err := at.follow(key.Value); {
		case err != nil:
			p.add(key, "%v", err)
		case next.isEntry && next.name == "count" && !isName:
			p.add(key, `%s may mean a number of entries, or the entry called count: for the entry write {%s: {"count": `+
				`...}}; the number of a stream's subjects is num_subjects`, next.path, strings.TrimSuffix(next.path, ".count"))
		case value.Kind == yaml.MappingNode && len(value.Content) > 0:
			all = append(all, p.wantedIn(value, next)...)
		default:
			all = append(all, p.wanted(value, next, ""))
		}
	})
	return all
}

// wanted reads one test of a field.
func (p *Problems) wanted(n *yaml.Node, at place, test string) script.Field {
	f := script.Field{Path: at.path, Test: test, In: at.in, Default: at.omitted(), Want: script.Values{}}
	if at.name == "bytes" {
		at.name = "size" // so that it may have a unit
	}
	if p.wantsAbsent(n, at) {
		return f
	}
	items, itemType := []*yaml.Node{n}, at.typ
	if at.is(reflect.Slice) {
		itemType = at.typ.Elem()
	}
	// A list after "not" names the values that are excluded.
	if n.Kind == yaml.SequenceNode && (at.typ == nil || at.is(reflect.Slice) || test == script.Not) {
		items = n.Content
	}
	for _, item := range items {
		f.Want = append(f.Want, p.wantedValue(cmp.Or(item.Alias, item), itemType, at))
	}
	return f
}

// wantsAbsent reports whether n says that a field is absent. "null" says so, and "none" does unless it could be text.
func (p *Problems) wantsAbsent(n *yaml.Node, at place) bool {
	omitted := at.omitted()
	mayBeAbsent := omitted == nil || omitted.Type == script.TypeAbsent || at.inOptional
	if n.Tag == "!!null" && n.Value != "" {
		if !mayBeAbsent {
			p.add(n, "%s is never absent: if the server omits it, its value is %v", at.path, omitted)
		}
		return true
	}
	if n.Kind != yaml.ScalarNode || n.Value != script.None || at.typ == nil || !mayBeAbsent {
		return false
	}
	isTextList := at.typ == reflect.TypeFor[[]string]()
	if isQuoted(n) {
		return !isTextList && at.hasNoZero()
	}
	if at.is(reflect.String) || isTextList && at.ofMessages {
		p.add(n, `%s cannot be none, which may mean two things: write null for no value, or "none" for that text`, at.name)
		return true
	}
	return at.hasNoZero()
}

func (at place) is(kind reflect.Kind) bool { return at.typ != nil && at.typ.Kind() == kind }

// hasNoZero reports whether the field is a list, an object or a time. Such a field is absent if the server omits it.
func (at place) hasNoZero() bool {
	return slices.ContainsFunc([]reflect.Kind{reflect.Slice, reflect.Map, reflect.Struct, reflect.Pointer}, at.is)
}

// omitted returns the value for [script.Field.Default].
func (at place) omitted() *script.Value {
	switch {
	case at.typ == nil:
		return nil
	case at.hasNoZero(), at.isEntry && at.is(reflect.String): // the server does not omit empty metadata
		return &script.Value{}
	}
	return new(typedValue(reflect.Zero(at.typ)))
}

// follow goes along a path such as "sources.0.lag". The key of a map may have dots.
func (at place) follow(path string) (place, error) {
	t := at.typ
	if at.is(reflect.Pointer) {
		t, at.inOptional = t.Elem(), true
	}
	name, rest, _ := strings.Cut(path, ".")
	_, noIndex := strconv.ParseUint(name, 10, 16)
	switch isList := at.is(reflect.Slice) && !at.ofMessages; {
	case path == "" || strings.HasSuffix(path, "."):
		return at, fmt.Errorf("%q lacks the name of a field", path)
	case t == nil:
		name, rest = path, ""
	case at.path == "state.subjects" && slices.ContainsFunc(strings.Split(path, "."), isWildcard):
		return at, fmt.Errorf("subjects has an entry for each stored subject, and none for %s: name one subject", path)
	case t.Kind() == reflect.Map:
		name, rest = path, ""
		at.typ, at.isEntry = t.Elem(), true
	case isList && name == "count":
		at.typ = reflect.TypeFor[int]()
	case isList && noIndex == nil:
		at.typ, at.in, at.inOptional = t.Elem(), joinPath(at.path, name), true
	case isList:
		return at, fmt.Errorf("%s is a list: write %[1]s.0.%s for its first item, or %[1]s.count", at.path, path)
	case t.Kind() != reflect.Struct:
		return at, fmt.Errorf("%s takes a value, or at_least, at_most or not; it has no field %q", at.path, name)
	default:
		f, ok := find(fields(t), name)
		if !ok {
			return at.followShort(t, name, path)
		}
		at.typ, at.in = f.typ, at.path
	}
	if at.path, at.name = joinPath(at.path, name), name; rest == "" {
		return at, nil
	}
	return at.follow(rest)
}

func isWildcard(token string) bool { return token == "*" || token == ">" }

func joinPath(object, field string) string { return strings.TrimPrefix(object+"."+field, ".") }

// followShort knows the words of buckets, and the fields of a stream's state without "state.".
func (at place) followShort(t reflect.Type, name, path string) (place, error) {
	keys := fields(t)
	if f, ok := find(keys, map[string]string{"value": "data", "revision": "seq"}[path]); ok {
		return at.follow(f.name)
	}
	if state, ok := find(keys, "state"); ok {
		if keys = append(keys, fields(state.typ)...); slices.Contains(names(keys), name) {
			return at.follow("state." + path)
		}
	}
	known := names(keys)
	if at.path == "" {
		known = append(known, "error", "within")
	}
	return at, fmt.Errorf("%s has no field %q%s", cmp.Or(at.path, "the answer"), name,
		cmp.Or(suggest(name, known), "; use "+strings.Join(known, ", ")))
}
