package check

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// settings is a stream or consumer configuration, normalized for comparison. It maps each top-level
// JSON key to its encoded value. Encoders differ in whether they omit zero values, so nested zero
// values are removed, and a value that is entirely zero becomes "".
type settings map[string]string

// streamDefaults holds the effective values of stream settings that are zero or absent. They are
// needed because a server omits settings that it does not know, while nats.go fills some in.
var streamDefaults = settings{
	"retention": `"limits"`, "discard": `"old"`, "storage": `"file"`, "compression": `"none"`,
	"persist_mode": `"default"`, "num_replicas": "1",
	"max_consumers": "-1", "max_msgs": "-1", "max_bytes": "-1", "max_msgs_per_subject": "-1", "max_msg_size": "-1",
}

// describedSettings lists the settings that a stream description always includes when they are set.
// Their absence therefore means that they are unset.
var describedSettings = strings.Fields(`description subjects retention discard storage compression persist_mode
	num_replicas max_consumers max_msgs max_bytes max_msgs_per_subject max_msg_size max_age duplicate_window first_seq
	no_ack discard_new_per_subject sealed deny_delete deny_purge allow_rollup_hdrs allow_direct mirror_direct
	allow_msg_ttl subject_delete_marker_ttl allow_msg_counter allow_atomic allow_msg_schedules allow_batched
	placement mirror sources subject_transform republish consumer_limits`)

// parseSettings normalizes a JSON configuration. It returns nil if config is not a JSON object.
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

// differences returns a text such as "max_msgs is -1 instead of 3" for each key in which s differs
// from want, after applying defaults.
func (s settings) differences(want, defaults settings, keys []string) (all []string) {
	for _, key := range slices.Compact(slices.Sorted(slices.Values(keys))) {
		unset := cmp.Or(defaults[key], "unset")
		if is, wanted := cmp.Or(s[key], unset), cmp.Or(want[key], unset); is != wanted {
			all = append(all, fmt.Sprintf("%s is %s instead of %s", key, is, wanted))
		}
	}
	return all
}

// withoutZeros recursively strips zero values from decoded JSON, in place. It returns nil if
// nothing remains. Zero array elements become nil and keep their position.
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
