package tap

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
)

// maxText bounds subjects, ids and keys in the record.
const maxText = 300

// passingHeaders begin the names of headers that may differ between two attempts of one message.
var passingHeaders = []string{"nats-", "traceparent", "tracestate", "baggage", "b3", "x-b3-", "uber-trace",
	"x-datadog-", "recorded-as"}

// describe fills in what the record keeps of a message.
func (t *Tap) describe(x *history.Traffic, f *frame) {
	x.Subject, x.Reply, x.Digest = clip(f.subject), f.reply != "", digest(f.payload)
	payload := x.Digest
	for name, value := range f.headers() {
		switch lower := strings.ToLower(name); {
		case name == "Nats-Msg-Id": // the server knows no other spelling
			x.MsgID = clip(value)
		case strings.HasPrefix(name, "Nats-Expected-Last-") || name == "Nats-Batch-Id":
			x.Conditional = true
		case name == "Nats-Stream-Source":
			var from place
			if _, err := fmt.Sscan(value, &from.stream, &from.seq); err == nil {
				t.origins[place{x.Stream, x.Seq}] = from
			}
		case !slices.ContainsFunc(passingHeaders, func(p string) bool { return strings.HasPrefix(lower, p) }):
			x.Digest += digest([]byte(name + ":" + value)) // in any order
		}
	}
	if x.Digest != payload {
		x.Payload = payload
	}
	if t.opts.Values != nil {
		x.Values = t.opts.Values([]byte(f.subject), f.header, f.payload)
	}
	if t.opts.Inspect != nil {
		t.opts.Inspect(x, f.payload)
	}
	for _, k := range t.keys {
		if !subject.Covers(k.filter, f.subject) {
			continue
		}
		if found := (history.Key{By: k.by, Value: clip(k.read(f))}); found.Value != "" && !slices.Contains(x.Keys, found) {
			x.Keys = append(x.Keys, found)
		}
	}
}

// describeLife fills in what decides for how long a stream keeps a published message.
func describeLife(x *history.Traffic, f *frame) {
	x.Bytes = len(f.subject) + len(f.header) + len(f.payload)
	for name, value := range f.headers() {
		switch {
		case name == "Nats-TTL":
			x.TTL = cmp.Or(x.TTL, history.ParseTTL(value))
		case name == "Nats-Rollup":
			x.Rollup = clip(value)
		case name == "Nats-Schedule": // it replaces the one of its subject, and may fire at once
			x.TTL, x.Rollup = 1, "sub"
		case name == "Nats-Batch-Commit" && value == "eob":
			x.Bytes = 0
		}
	}
}

func digest(b []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(b) // a hash takes every write
	return h.Sum64()
}

// clip makes a text short and valid. Different texts stay different.
func clip(s string) string {
	if short := strings.ToValidUTF8(s[:min(len(s), maxText)], "?"); short != s {
		return fmt.Sprintf("%s~%x", short, digest([]byte(s)))
	}
	return s
}

// key reads the value by which a rule matches the messages of some subjects.
type key struct {
	filter, by string
	ofCause    bool
	read       func(*frame) string // "" if the message lacks it
}

// CheckRule returns the mistake in a rule.
func CheckRule(r history.Rule) error {
	_, err := keysOf([]history.Rule{r})
	return err
}

func keysOf(rules []history.Rule) (keys []key, err error) {
	for _, r := range rules {
		cause := key{filter: r.Each, by: r.By, ofCause: true}
		effect := key{filter: r.LeadsTo, by: cmp.Or(r.As, r.By)}
		for _, k := range []key{cause, effect} {
			if !subject.Valid(k.filter) {
				return nil, fmt.Errorf("%q is not a subject such as orders.>", k.filter)
			}
			if k.read, err = reader(k.by); err != nil {
				return nil, fmt.Errorf("cannot match by %q: %w", k.by, err)
			}
			keys = append(keys, k)
		}
		if both, overlap := subject.Intersect(r.Each, r.LeadsTo); overlap {
			return nil, fmt.Errorf("a message on %s would be its own effect: use subjects that do not overlap", both)
		}
	}
	return keys, nil
}

func reader(by string) (func(*frame) string, error) {
	switch kind, name, _ := strings.Cut(by, " "); {
	case by == "payload":
		return func(f *frame) string { return strconv.FormatUint(digest(f.payload), 16) }, nil
	case kind == "header" && name != "":
		return func(f *frame) string { return header(f, name) }, nil
	case kind == "token" && name != "":
		n, err := strconv.Atoi(name)
		if err != nil || n < 1 {
			return nil, errors.New("the tokens of a subject are counted from 1")
		}
		return func(f *frame) string { return token(f.subject, n) }, nil
	case kind == "field" && name != "":
		by = name
	case name != "" || by == "":
		return nil, errors.New("use a field of JSON such as order.id, 'header NAME', 'token N' or 'payload'")
	}
	return func(f *frame) string { return field(f.payload, by) }, nil
}

func header(f *frame, wanted string) string {
	for name, value := range f.headers() {
		if strings.EqualFold(name, wanted) {
			return value
		}
	}
	return ""
}

func token(subject string, n int) string {
	if tokens := strings.Split(subject, "."); n <= len(tokens) {
		return tokens[n-1]
	}
	return ""
}

// field returns a value of JSON, so that 17 and "17" are equal.
func field(value json.RawMessage, path string) string {
	for name := range strings.SplitSeq(path, ".") {
		var object map[string]json.RawMessage
		if json.Unmarshal(value, &object) != nil {
			return ""
		}
		value = object[name]
	}
	var text string
	if json.Unmarshal(value, &text) != nil {
		return string(value)
	}
	return text
}
