package drive

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Limits in bytes. The manual states them.
const (
	maxAnswer = 1 << 20
	maxValue  = 16 << 10
)

// The places in an answer from which a value is saved.
const (
	fromOutput = "output"
	fromField  = "field"
	fromHeader = "header"
	fromCookie = "cookie"
)

// answer is that to a request, or the standard output of a command.
type answer struct {
	status int // of HTTP
	header http.Header
	body   []byte // it may be cut if it is longer than maxAnswer
}

func (a *answer) Write(p []byte) (int, error) {
	a.body = append(a.body, p[:min(len(p), maxAnswer+1-len(a.body))]...)
	return len(p), nil
}

// checkSource returns an error unless the answers to s have such a place.
func (s Spec) checkSource(source string) error {
	switch kind, name, _ := strings.Cut(source, " "); {
	case source != fromOutput && (name == "" || !slices.Contains([]string{fromField, fromHeader, fromCookie}, kind)):
		return fmt.Errorf("cannot save %q: write 'field user.token', 'header NAME', 'cookie NAME' or 'output'", source)
	case s.Publish != "":
		return errors.New("a publish has no answer to save: use 'request'")
	case kind == fromCookie && s.HTTP == "", kind == fromHeader && s.Run != "":
		return fmt.Errorf("cannot save %q: the answer to such a step has no %s", source, kind)
	}
	return nil
}

// values returns those that it finds, and the first error. No error quotes the answer.
func (a answer) values(sources map[string]string) (found map[string]string, first error) {
	found = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		var why string
		switch value := a.read(sources[name]); {
		case len(a.body) > maxAnswer:
			why = fmt.Sprintf("the answer has more than %d MiB", maxAnswer>>20)
		case value == "":
			why = "the answer has no " + sources[name] + " with a text or a number"
		case len(value) > maxValue:
			why = fmt.Sprintf("it has more than %d KiB", maxValue>>10)
		case strings.ContainsFunc(value, unicode.IsControl):
			found[name], why = value, "it has several lines, or control characters"
		default:
			found[name] = value
			continue
		}
		first = cmp.Or(first, fmt.Errorf("cannot save %s: %s", name, why))
	}
	return found, first
}

func (a answer) read(source string) (value string) {
	switch kind, name, _ := strings.Cut(source, " "); kind {
	case fromField:
		return field(a.body, name)
	case fromHeader:
		return a.header.Get(name)
	case fromCookie:
		for _, c := range (&http.Response{Header: a.header}).Cookies() {
			if c.Name == name {
				value = c.Value
			}
		}
		return value
	}
	return strings.TrimSpace(string(a.body))
}

// field returns the string or the number at a path such as users.0.token, or "".
func field(value json.RawMessage, path string) string {
	for name := range strings.SplitSeq(path, ".") {
		var object map[string]json.RawMessage
		var list []json.RawMessage
		switch i, err := strconv.Atoi(name); {
		case json.Unmarshal(value, &object) == nil:
			value = object[name]
		case err == nil && json.Unmarshal(value, &list) == nil && i >= 0 && i < len(list):
			value = list[i]
		default:
			return ""
		}
	}
	var text string
	if json.Unmarshal(value, &text) != nil && json.Unmarshal(value, new(json.Number)) == nil {
		return string(value)
	}
	return text
}
