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

// This file extracts the values that a setup step saves from its response. A source is written as
// "output", "field users.0.token", "header NAME" or "cookie NAME".

// Size limits in bytes. Keep them in sync with the manual.
const (
	maxResponse = 1 << 20
	maxValue    = 16 << 10
)

// The kinds of source in [Spec.Save].
const (
	fromOutput = "output"
	fromField  = "field"
	fromHeader = "header"
	fromCookie = "cookie"
)

// response is an HTTP response, a NATS reply, or a command's standard output.
type response struct {
	status int // HTTP status code; 0 for other kinds
	header http.Header
	body   []byte // possibly truncated if longer than maxResponse
}

// Write keeps one byte more than maxResponse, so that an oversized body can be detected, and
// discards the rest.
func (a *response) Write(p []byte) (int, error) {
	a.body = append(a.body, p[:min(len(p), maxResponse+1-len(a.body))]...)
	return len(p), nil
}

// checkSource returns an error if source is malformed, or if responses to s have no such part.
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

// extract returns the value of each source by variable name, and the first error. Errors never
// quote the response, which may contain secrets.
func (a response) extract(sources map[string]string) (found map[string]string, firstErr error) {
	found = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		var why string
		switch value := a.lookup(sources[name]); {
		case len(a.body) > maxResponse:
			why = fmt.Sprintf("the answer has more than %d MiB", maxResponse>>20)
		case value == "":
			why = "the answer has no " + sources[name] + " with a text or a number"
		case len(value) > maxValue:
			why = fmt.Sprintf("it has more than %d KiB", maxValue>>10)
		case strings.ContainsFunc(value, unicode.IsControl):
			// Return the value despite the error, so that the caller can redact it.
			found[name], why = value, "it has several lines, or control characters"
		default:
			found[name] = value
			continue
		}
		firstErr = cmp.Or(firstErr, fmt.Errorf("cannot save %s: %s", name, why))
	}
	return found, firstErr
}

// lookup returns the part of the response that source names, or "".
func (a response) lookup(source string) (value string) {
	switch kind, name, _ := strings.Cut(source, " "); kind {
	case fromField:
		return jsonField(a.body, name)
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

// jsonField returns the JSON string or number at a path such as users.0.token, or "".
func jsonField(value json.RawMessage, path string) string {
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
