package faults

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file handles the "set" parameter, with which a fault step creates or updates a stream or consumer. A
// schema validates the settings and converts them to their API form, so {max_age: 30s} becomes
// {"max_age": 30000000000}. The result is merged into the current configuration, and later compared
// with the configuration that the server reports.

// config is a stream or consumer configuration in the JSON form of the JetStream API. It is a map
// rather than a struct so that an update preserves settings that only newer servers know. Numbers
// are stored as json.Number.
type config map[string]any

// serverMetadataPrefix starts the metadata keys that nats-server 2.11 and later add to every
// configuration.
const serverMetadataPrefix = "_nats."

// valueKind is the type of a setting. Its value describes the type in error messages.
type valueKind string

const (
	kindText         valueKind = "a text"
	kindNumber       valueKind = "a whole number"
	kindSize         valueKind = "a size such as 10MB, up to 4096PiB"
	kindBool         valueKind = "true or false"
	kindDuration     valueKind = "a duration such as 30s, up to 292y"
	kindTime         valueKind = "a time such as 2030-01-31T18:00:00Z"
	kindDurationList valueKind = "a list of durations"
	kindList         valueKind = "a list"
	kindObject       valueKind = "an object"
)

// schema maps each kind to the space-separated keys of the settings that have that kind.
type schema map[valueKind]string

var (
	streamSchema = schema{
		kindText:   "description retention discard storage compression persist_mode",
		kindNumber: "max_consumers max_msgs max_msgs_per_subject num_replicas first_seq",
		kindSize:   "max_bytes max_msg_size",
		kindBool: "no_ack allow_direct mirror_direct discard_new_per_subject sealed deny_delete deny_purge " +
			"allow_rollup_hdrs allow_msg_ttl allow_msg_counter allow_atomic allow_msg_schedules allow_batched",
		kindDuration: "max_age duplicate_window subject_delete_marker_ttl",
		kindList:     "subjects sources",
		kindObject:   "placement mirror subject_transform republish consumer_limits metadata",
	}
	consumerSchema = schema{
		kindText: "description deliver_policy ack_policy filter_subject replay_policy sample_freq " +
			"deliver_subject deliver_group priority_policy",
		kindNumber:       "opt_start_seq max_deliver rate_limit_bps max_waiting max_ack_pending max_batch num_replicas",
		kindSize:         "max_bytes",
		kindBool:         "flow_control headers_only mem_storage",
		kindDuration:     "ack_wait max_expires idle_heartbeat inactive_threshold priority_timeout",
		kindTime:         "opt_start_time pause_until",
		kindDurationList: "backoff",
		kindList:         "filter_subjects priority_groups",
		kindObject:       "metadata",
	}
	consumerLimitsSchema = schema{kindNumber: "max_ack_pending", kindDuration: "inactive_threshold"}
)

// read validates a step's settings and converts them to their API form. A nil value is kept, and
// means that the setting is to be removed.
func (s schema) read(set map[string]any) (config, error) {
	out := config{}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		value := set[key]
		if key == "replicas" { // the spelling that experiment files use for streams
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
	// filter_subject and filter_subjects are mutually exclusive, so giving one removes the other (nil) from the
	// current configuration. Each pass handles one direction.
	for _, pair := range [][2]string{{"filter_subject", "filter_subjects"}, {"filter_subjects", "filter_subject"}} {
		key, other := pair[0], pair[1]
		if _, given := out[key]; given && isUnset(out[other]) {
			out[other] = nil
		} else if !isUnset(out[key]) {
			return nil, fmt.Errorf("set: give %s or %s, not both", key, other)
		}
	}
	// Round-trip through JSON, so that the values have the same Go types as those from the server.
	var exact config
	err := decodeWithNumbers([]byte(asJSON(out)), &exact)
	return exact, err
}

func (s schema) kindOf(key string) (valueKind, error) {
	var all []string
	for kind, keys := range s {
		// all collects the keys for the error below. An earlier kind would already have returned.
		if all = append(all, strings.Fields(keys)...); slices.Contains(all, key) {
			return kind, nil
		}
	}
	slices.Sort(all)
	return "", fmt.Errorf("set: unknown key %s%s", key, suggestionSuffix(key, all, "the keys are"))
}

// convert returns value in its API form, and reports whether it is valid for kind k.
func (k valueKind) convert(value any) (any, bool) {
	switch v := value.(type) {
	case nil:
		return nil, true
	case bool:
		return v, k == kindBool
	case map[string]any:
		return v, k == kindObject
	case string:
		if d, err := spelling.ParseDuration(v); err == nil && k == kindDuration {
			return int64(d), true
		}
		if n, err := spelling.ParseSize(v); err == nil && k == kindSize {
			return n, true
		}
		if t, err := spelling.ParseTime(v); err == nil && k == kindTime {
			return t, true
		}
		return v, k == kindText
	case []any:
		if k != kindDurationList {
			return v, k == kindList
		}
		list := make([]any, len(v))
		for i := range v {
			var ok bool
			if list[i], ok = kindDuration.convert(v[i]); !ok {
				return nil, false
			}
		}
		return list, true
	}
	// What remains is a number, of whichever Go type. A bare size is in bytes, and a bare duration in nanoseconds.
	n, err := strconv.ParseInt(asJSON(value), 10, 64)
	return n, err == nil && (k == kindNumber || k == kindSize || k == kindDuration)
}

// with returns a copy of c in which the top-level settings of set replace those of c. Settings with
// a nil value are removed.
func (c config) with(set config) config {
	// Unlike maps.Clone, this gives a writable map if c is nil.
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
	maps.DeleteFunc(metadata, func(key string, _ any) bool { return strings.HasPrefix(key, serverMetadataPrefix) })
	return c.with(config{"metadata": metadata})
}

// matches reports whether c has every setting in set. text lists c's values for those settings.
func (c config) matches(set config) (all bool, text string) {
	c = c.withoutServerMetadata()
	all = true
	var shown []string
	for _, key := range slices.Sorted(maps.Keys(set)) {
		all = all && sameSetting(set[key], c[key])
		// Leave out a setting that was to be removed and is absent, unless there would be nothing to show.
		if set[key] != nil || c[key] != nil || len(set) == 1 {
			shown = append(shown, key+" "+asJSON(c[key]))
		}
	}
	return all, strings.Join(shown, ", ")
}

// sameSetting reports whether two values are equivalent. All unset values are equal, because the
// server omits an unset setting or reports it as a placeholder such as -1.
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

// isUnset reports whether v is one of the values by which the server shows a setting that is not
// set.
func isUnset(v any) bool {
	return slices.Contains([]string{`null`, `false`, `0`, `-1`, `""`, `[]`, `{}`, `"none"`, `"default"`}, asJSON(v))
}

// String returns c as JSON, or "" if c is nil.
func (c config) String() string {
	if c == nil {
		return ""
	}
	return asJSON(c)
}

// asJSON encodes v as JSON. v must have been decoded from JSON, so that encoding cannot fail.
func asJSON(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false) // '>' is a wildcard
	_ = e.Encode(v)
	return strings.TrimSpace(b.String())
}

// decodeWithNumbers decodes JSON with numbers as json.Number. A float64 would round large values, such
// as a long max_age in nanoseconds.
func decodeWithNumbers(b []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	return d.Decode(into)
}
