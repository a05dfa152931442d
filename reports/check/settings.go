package check

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// settings is a configuration of the JetStream API. Each value is JSON without the zero values in it,
// which encoders write or omit as they like. A value that is zero as a whole is "".
type settings map[string]string

// streamDefaults is what a setting means if it is zero or absent. A server leaves out those that it
// does not know, and nats.go fills some of them in.
var streamDefaults = settings{
	"retention": `"limits"`, "discard": `"old"`, "storage": `"file"`, "compression": `"none"`,
	"persist_mode": `"default"`, "num_replicas": "1",
	"max_consumers": "-1", "max_msgs": "-1", "max_bytes": "-1", "max_msgs_per_subject": "-1", "max_msg_size": "-1",
}

// describedSettings are those that a description of a stream lacks only if they are not set.
var describedSettings = strings.Fields(`description subjects retention discard storage compression persist_mode
	num_replicas max_consumers max_msgs max_bytes max_msgs_per_subject max_msg_size max_age duplicate_window first_seq
	no_ack discard_new_per_subject sealed deny_delete deny_purge allow_rollup_hdrs allow_direct mirror_direct
	allow_msg_ttl subject_delete_marker_ttl allow_msg_counter allow_atomic allow_msg_schedules allow_batched
	placement mirror sources subject_transform republish consumer_limits`)

// parseSettings returns nil for what is no JSON object.
func parseSettings(config string) settings {
	var values map[string]any
	if json.Unmarshal([]byte(config), &values) != nil {
		return nil
	}
	s := settings{}
	for key, value := range values {
		var text strings.Builder
		if value = withoutZeros(value); value != nil {
			e := json.NewEncoder(&text)
			e.SetEscapeHTML(false) // '>' is a wildcard
			_ = e.Encode(value)    // it was read from JSON
		}
		s[key] = strings.TrimSpace(text.String())
	}
	return s
}

// differences has a text such as "max_msgs is -1 instead of 3" for each of the keys that differs.
func (s settings) differences(want, defaults settings, keys []string) (all []string) {
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		unset := cmp.Or(defaults[key], "unset")
		if is, wanted := cmp.Or(s[key], unset), cmp.Or(want[key], unset); is != wanted {
			all = append(all, fmt.Sprintf("%s is %s instead of %s", key, is, wanted))
		}
	}
	return all
}

func withoutZeros(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for key := range v {
			if v[key] = withoutZeros(v[key]); v[key] == nil {
				delete(v, key)
			}
		}
		if len(v) == 0 {
			return nil
		}
	case []any:
		for i := range v {
			v[i] = withoutZeros(v[i])
		}
		if len(v) == 0 {
			return nil
		}
	case string, float64, bool:
		if reflect.ValueOf(v).IsZero() {
			return nil
		}
	}
	return v
}
