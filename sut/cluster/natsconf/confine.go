package natsconf

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// Confine returns what a node may get of some settings, under the harness's names for them. It also
// lists the others, as in "cluster.routes". A null stays, because it removes a key in a change.
func Confine(settings cluster.Settings) (allowed cluster.Settings, others []string) {
	r := removed{}
	allowed = r.confineBlock(settings, topLevel, "")
	if resolver := allowed["resolver"]; resolver != nil && resolver != memoryResolver {
		r["resolver"] = replaced
	}
	// Without a resolver, a node would ask the account server that the operator's JWT names.
	if allowed["resolver"] != nil || allowed["operator"] != nil {
		allowed["resolver"] = memoryResolver
	}
	return allowed, slices.Sorted(maps.Keys(r))
}

// CheckChanges returns an error if a running node cannot be given these settings, because they belong
// to the test.
func CheckChanges(changes cluster.Settings) error {
	allowed, others := Confine(changes)
	for _, key := range []string{"operator", "resolver"} {
		if _, ok := allowed[key]; ok {
			others = append(others, key)
		}
	}
	if len(others) > 0 {
		return fmt.Errorf("%s cannot be changed: the test sets it, leaves it out, or does not know it", others[0])
	}
	return nil
}

// removed are the settings that nodes do not get, by their paths.
type removed map[string]fate

func (r removed) confineBlock(settings cluster.Settings, s *schema, path string) cluster.Settings {
	allowed := cluster.Settings{}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		switch name, f, inner := s.lookUp(key); {
		case f != kept && (f != unknown || !isKnob(key, settings[key])):
			r[path+name] = f
		case allowed[name] == nil && !s.repeats(settings, key):
			allowed[name] = r.confine(settings[key], inner, path+name+".")
		}
	}
	return allowed
}

func (r removed) confine(v any, s *schema, path string) any {
	switch v := v.(type) {
	case cluster.Settings:
		return r.confineBlock(v, s, path)
	case []any:
		all := make([]any, len(v))
		for i := range v {
			all[i] = r.confine(v[i], s, path)
		}
		return all
	}
	return v
}

var knob = regexp.MustCompile(`^\w+=(true|false|-?[0-9]+(\.[0-9]+)?(e\+[0-9]+|[nuµm]?s|m|h)?)$`)

// isKnob reports whether a setting of a fork or a later release is a switch, a number or a duration.
// Such a value names no host and no file.
func isKnob(key string, v any) bool { return knob.MatchString(fmt.Sprintf("%s=%v", key, v)) }

// notes name every removed setting.
func (r removed) notes() (notes []string) {
	for f, format := range []string{
		replaced: "the test has its own %s",
		leftOut:  "left out of the configuration: %s",
		unknown:  "left out of the configuration, because the test does not know them: %s",
	} {
		paths := slices.DeleteFunc(slices.Sorted(maps.Keys(r)), func(path string) bool { return r[path] != fate(f) })
		if len(paths) > 0 {
			notes = append(notes, fmt.Sprintf(format, strings.Join(paths, ", ")))
		}
	}
	return notes
}
