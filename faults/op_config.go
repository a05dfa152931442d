package faults

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/spelling"
)

// config is the configuration of a stream or consumer, as JSON of the JetStream API. It has no
// struct, so that an edit keeps the settings of newer servers. Its numbers are json.Number.
type config map[string]any

// serverMetadata begins the keys that servers from 2.11 on add to every configuration's metadata.
const serverMetadata = "_nats."

// valueKind is the type of a setting, in the words of an error.
type valueKind string

const (
	aText     valueKind = "a text"
	aNumber   valueKind = "a whole number"
	aSize     valueKind = "a size such as 10MB, up to 4096PiB"
	aBool     valueKind = "true or false"
	aDuration valueKind = "a duration such as 30s, up to 292y"
	aTime     valueKind = "a time such as 2030-01-31T18:00:00Z"
	durations valueKind = "a list of durations"
	aList     valueKind = "a list"
	anObject  valueKind = "an object"
)

// schema has the settings that a step may give, by their kind.
type schema map[valueKind]string

var (
	streamSchema = schema{
		aText:   "description retention discard storage compression persist_mode",
		aNumber: "max_consumers max_msgs max_msgs_per_subject num_replicas first_seq",
		aSize:   "max_bytes max_msg_size",
		aBool: "no_ack allow_direct mirror_direct discard_new_per_subject sealed deny_delete deny_purge " +
			"allow_rollup_hdrs allow_msg_ttl allow_msg_counter allow_atomic allow_msg_schedules allow_batched",
		aDuration: "max_age duplicate_window subject_delete_marker_ttl",
		aList:     "subjects sources",
		anObject:  "placement mirror subject_transform republish consumer_limits metadata",
	}
	consumerSchema = schema{
		aText: "description deliver_policy ack_policy filter_subject replay_policy sample_freq " +
			"deliver_subject deliver_group priority_policy",
		aNumber:   "opt_start_seq max_deliver rate_limit_bps max_waiting max_ack_pending max_batch num_replicas",
		aSize:     "max_bytes",
		aBool:     "flow_control headers_only mem_storage",
		aDuration: "ack_wait max_expires idle_heartbeat inactive_threshold priority_timeout",
		aTime:     "opt_start_time pause_until",
		durations: "backoff",
		aList:     "filter_subjects priority_groups",
		anObject:  "metadata",
	}
	consumerLimitsSchema = schema{aNumber: "max_ack_pending", aDuration: "inactive_threshold"}
)

// read checks the settings of a step, and returns them as the API wants them. null removes a
// setting.
func (s schema) read(set map[string]any) (config, error) {
	out := config{}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		value := set[key]
		if key == "replicas" { // as a stream of a file has it
			key = "num_replicas"
		}
		kind, err := s.kindOf(key)
		if err != nil {
			return nil, err
		}
		converted, ok := kind.convert(value)
		if !ok {
			return nil, fmt.Errorf("set: %s must be %s, not %s", key, kind, asJSON(value))
		}
		if limits, ok := converted.(map[string]any); ok && key == "consumer_limits" {
			if converted, err = consumerLimitsSchema.read(limits); err != nil {
				return nil, err
			}
		}
		out[key] = converted
	}
	for _, pair := range [][2]string{{"filter_subject", "filter_subjects"}, {"filter_subjects", "filter_subject"}} {
		if _, given := out[pair[0]]; given && isUnset(out[pair[1]]) {
			out[pair[1]] = nil
		} else if !isUnset(out[pair[0]]) {
			return nil, fmt.Errorf("set: give %s or %s, not both", pair[0], pair[1])
		}
	}
	var exact config
	err := decodeExactly([]byte(asJSON(out)), &exact)
	return exact, err
}

func (s schema) kindOf(key string) (valueKind, error) {
	var all []string
	for kind, keys := range s {
		if all = append(all, strings.Fields(keys)...); slices.Contains(all, key) {
			return kind, nil
		}
	}
	slices.Sort(all)
	return "", fmt.Errorf("set: unknown key %s%s", key, choices(key, all, "the keys are"))
}

func (k valueKind) convert(value any) (any, bool) {
	switch v := value.(type) {
	case nil:
		return nil, true
	case bool:
		return v, k == aBool
	case map[string]any:
		return v, k == anObject
	case string:
		if d, err := spelling.ParseDuration(v); err == nil && k == aDuration {
			return int64(d), true
		}
		if n, err := spelling.ParseSize(v); err == nil && k == aSize {
			return n, true
		}
		if t, err := spelling.ParseTime(v); err == nil && k == aTime {
			return t, true
		}
		return v, k == aText
	case []any:
		if k != durations {
			return v, k == aList
		}
		list := make([]any, len(v))
		for i := range v {
			var ok bool
			if list[i], ok = aDuration.convert(v[i]); !ok {
				return nil, false
			}
		}
		return list, true
	}
	n, err := strconv.ParseInt(asJSON(value), 10, 64)
	return n, err == nil && (k == aNumber || k == aSize || k == aDuration)
}

// with returns a copy in which set replaces whole settings.
func (c config) with(set config) config {
	out := maps.Collect(maps.All(c))
	maps.Copy(out, set)
	maps.DeleteFunc(out, func(_ string, v any) bool { return v == nil })
	return out
}

func (c config) withoutServerMetadata() config {
	metadata, ok := c["metadata"].(map[string]any)
	if !ok {
		return c
	}
	metadata = maps.Clone(metadata)
	maps.DeleteFunc(metadata, func(key string, _ any) bool { return strings.HasPrefix(key, serverMetadata) })
	return c.with(config{"metadata": metadata})
}

// has reports whether c has all settings of set. The text shows its values of these.
func (c config) has(set config) (all bool, text string) {
	c, all = c.withoutServerMetadata(), true
	var shown []string
	for _, key := range slices.Sorted(maps.Keys(set)) {
		all = all && sameSetting(set[key], c[key])
		if set[key] != nil || c[key] != nil || len(set) == 1 {
			shown = append(shown, key+" "+asJSON(c[key]))
		}
	}
	return all, strings.Join(shown, ", ")
}

// sameSetting compares two values as the server does: it leaves out what is unset, or writes -1.
func sameSetting(a, b any) bool {
	if isUnset(a) || isUnset(b) {
		return isUnset(a) && isUnset(b)
	}
	switch x := a.(type) {
	case []any:
		y, _ := b.([]any)
		return slices.EqualFunc(x, y, sameSetting)
	case map[string]any:
		y, _ := b.(map[string]any)
		keys := slices.AppendSeq(slices.Collect(maps.Keys(x)), maps.Keys(y))
		return !slices.ContainsFunc(keys, func(key string) bool { return !sameSetting(x[key], y[key]) })
	}
	return a == b
}

func isUnset(v any) bool {
	return slices.Contains([]string{`null`, `false`, `0`, `-1`, `""`, `[]`, `{}`, `"none"`, `"default"`}, asJSON(v))
}

// String is the JSON, or "" for nil.
func (c config) String() string {
	if c == nil {
		return ""
	}
	return asJSON(c)
}

// asJSON encodes what was decoded from JSON, which cannot fail.
func asJSON(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false) // '>' is a wildcard
	_ = e.Encode(v)
	return strings.TrimSpace(b.String())
}

// decodeExactly keeps numbers as they are written: a float64 would round a long max_age.
func decodeExactly(b []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return d.Decode(into)
}
