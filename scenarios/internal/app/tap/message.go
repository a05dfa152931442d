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

// The tap is a proxy that records the traffic of the user's application in the history, which is checked after the run.
// This file reduces a message to what the history keeps: its subject, a digest, the headers that affect deduplication
// and retention, and its keys. A key is the value by which a 'follows' rule matches a cause to its effect, such as the
// order ID in both "orders.new" and "invoices.new".

// maxText limits the length of subjects, IDs and keys in the history.
const maxText = 300

// volatileHeaders lists lower-case prefixes of headers that may differ between two attempts to
// publish the same message. They are left out of the digest.
var volatileHeaders = []string{"nats-", "traceparent", "tracestate", "baggage", "b3", "x-b3-", "uber-trace",
	"x-datadog-", "recorded-as"}

// describe fills in a history entry from the message f. t.mu must be held.
func (t *Tap) describe(entry *history.Traffic, f *frame) {
	entry.Subject, entry.Reply, entry.Digest = clip(f.subject), f.reply != "", digest(f.payload)
	payloadDigest := entry.Digest
	for name, value := range f.headers() {
		switch lower := strings.ToLower(name); {
		case name == "Nats-Msg-Id": // the server matches this name case-sensitively
			entry.MsgID = clip(value)
		case strings.HasPrefix(name, "Nats-Expected-Last-"):
			entry.Conditional = true // the stream may rightly refuse it
		case name == "Nats-Stream-Source": // remember which message this one was sourced from
			var from msgLocation
			if _, err := fmt.Sscan(value, &from.stream, &from.seq); err == nil {
				t.origins[msgLocation{stream: entry.Stream, seq: entry.Seq}] = from
			}
		case !slices.ContainsFunc(volatileHeaders, func(p string) bool { return strings.HasPrefix(lower, p) }):
			entry.Digest += digest([]byte(name + ":" + value)) // a sum is independent of header order
		}
	}
	if entry.Digest != payloadDigest {
		entry.Payload = payloadDigest // a digest too, which is left out when it equals Digest
	}
	if t.opts.Values != nil {
		entry.Values = t.opts.Values([]byte(f.subject), f.header, f.payload)
	}
	if t.opts.Inspect != nil {
		t.opts.Inspect(entry, f.payload)
	}
	for _, k := range t.ruleKeys {
		if !subject.Covers(k.filter, f.subject) {
			continue
		}
		found := history.Key{By: k.by, Value: clip(k.read(f))}
		if found.Value != "" && !slices.Contains(entry.Keys, found) {
			entry.Keys = append(entry.Keys, found)
		}
	}
}

// describeRetention fills in the size, TTL and rollup, which determine how long a stream keeps the
// message.
func describeRetention(entry *history.Traffic, f *frame) {
	entry.Bytes = len(f.subject) + len(f.header) + len(f.payload)
	for name, value := range f.headers() {
		switch name {
		case "Nats-TTL":
			entry.TTL = cmp.Or(entry.TTL, history.ParseTTL(value))
		case "Nats-Rollup":
			entry.Rollup = clip(value)
		case "Nats-Schedule": // replaces its subject's schedule, and may fire at once
			entry.TTL, entry.Rollup = 1, "sub" // so treat it as a subject rollup with a TTL of 1 ns
		}
	}
}

func digest(b []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(b) // a hash takes every write
	return h.Sum64()
}

// clip makes s short and valid UTF-8. If that changes s, a digest is appended to keep distinct
// strings distinct.
func clip(s string) string {
	if short := strings.ToValidUTF8(s[:min(len(s), maxText)], "?"); short != s {
		return fmt.Sprintf("%s~%x", short, digest([]byte(s)))
	}
	return s
}

// A ruleKey extracts the matching value for one side of a rule from the messages on filter.
type ruleKey struct {
	filter, by string // by says where the value is, in the syntax of keyReader
	isCause    bool
	read       func(*frame) string // "" if the message lacks it
}

// CheckRule returns an error if r is invalid.
func CheckRule(r history.Rule) error {
	_, err := keysOf([]history.Rule{r})
	return err
}

// keysOf validates the rules and returns two keys for each: its cause and its effect.
func keysOf(rules []history.Rule) (keys []ruleKey, err error) {
	for _, r := range rules {
		// Each message on r.Each must lead to one on r.LeadsTo. r.By says where the cause has its key, and r.As where
		// the effect has it, if that differs.
		cause := ruleKey{filter: r.Each, by: r.By, isCause: true}
		effect := ruleKey{filter: r.LeadsTo, by: cmp.Or(r.As, r.By)}
		for _, k := range []ruleKey{cause, effect} {
			if !subject.Valid(k.filter) {
				return nil, fmt.Errorf("%q is not a subject such as orders.>", k.filter)
			}
			if k.read, err = keyReader(k.by); err != nil {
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

// keyReader parses "payload", "header NAME", "token N", "field PATH" or a bare path, and returns a
// function that extracts that value.
func keyReader(by string) (func(*frame) string, error) {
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
	return func(f *frame) string { return jsonField(f.payload, by) }, nil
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

// jsonField returns the JSON value at a dotted path, or "". Strings are unquoted, so 17 and "17"
// match.
func jsonField(value json.RawMessage, path string) string {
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
