package natsconf

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// Nodes under test can run with the user's own nats-server configuration. This file keeps them away from the user's
// hosts and files, by applying the allow-list in allowed.go. For each key, the allow-list gives a canonical name, since
// many settings have aliases, and a treatment: kept, replaced (the harness supplies its own value), dropped, or
// unknown.

// Confine applies the allow-list to settings. It returns the settings that a node may have, under their canonical
// names, and the sorted paths of the others, such as "cluster.routes". Nil values are kept, because they delete a
// key when the settings are merged as an update.
func Confine(settings cluster.Settings) (allowed cluster.Settings, others []string) {
	r := removedSettings{}
	allowed = r.confineBlock(settings, topLevelSchema, "")
	if resolver := allowed["resolver"]; resolver != nil && resolver != memoryResolver {
		r["resolver"] = settingReplaced
	}
	// Without a resolver, a node would ask the account server that the operator's JWT names.
	if allowed["resolver"] != nil || allowed["operator"] != nil {
		allowed["resolver"] = memoryResolver
	}
	return allowed, slices.Sorted(maps.Keys(r))
}

// CheckChanges returns an error if a configuration update for a running node contains a setting that is not on the
// allow-list, or changes the operator or the resolver.
func CheckChanges(changes cluster.Settings) error {
	allowed, others := Confine(changes)
	for _, key := range []string{"operator", "resolver"} {
		if _, ok := allowed[key]; ok {
			others = append(others, key)
		}
	}
	if len(others) > 0 {
		return fmt.Errorf("%s cannot be changed: the test sets it itself, leaves it out, or does not recognize it", others[0])
	}
	return nil
}

// removedSettings records the settings that nodes do not get, by path.
type removedSettings map[string]treatment

// confineBlock returns the part of a block that the schema allows, and records the rest in r. path is the block's
// path with a trailing dot, or "" at the top level.
func (r removedSettings) confineBlock(settings cluster.Settings, s *schema, path string) cluster.Settings {
	allowed := cluster.Settings{}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		name, treat, inner := s.lookUp(key) // inner is the schema of a nested block
		keep := treat == settingKept || treat == settingUnknown && isHarmlessScalar(key, settings[key])
		switch {
		case !keep:
			r[path+name] = treat
		// If a setting appears under several names, keep only one value, and prefer that of the canonical name.
		case allowed[name] == nil && !s.isDuplicateAlias(settings, key):
			allowed[name] = r.confine(settings[key], inner, path+name+".")
		}
	}
	return allowed
}

// confine applies confineBlock to each block in v.
func (r removedSettings) confine(v any, s *schema, path string) any {
	switch v := v.(type) {
	case cluster.Settings:
		return r.confineBlock(v, s, path)
	case []any:
		items := make([]any, len(v))
		for i := range v {
			items[i] = r.confine(v[i], s, path)
		}
		return items
	}
	return v
}

// scalarSetting matches "key=value" where the value is a boolean, a number or a duration.
var scalarSetting = regexp.MustCompile(`^\w+=(true|false|-?[0-9]+(\.[0-9]+)?(e\+[0-9]+|[nuµm]?s|m|h)?)$`)

// isHarmlessScalar reports whether a setting's value is a boolean, a number or a duration. Such a value cannot
// name a host or a file, so it is safe to pass on even if the key is unknown, as in a fork or a later release.
func isHarmlessScalar(key string, v any) bool {
	return scalarSetting.MatchString(fmt.Sprintf("%s=%v", key, v))
}

// notes returns notes for the user that list the removed settings, one note per treatment.
func (r removedSettings) notes() (notes []string) {
	// The slice is indexed by treatment. kept has no format, but no removed setting has that treatment.
	for treat, format := range []string{
		settingReplaced: "the test has its own %s",
		settingDropped:  "left out of the configuration: %s",
		settingUnknown:  "left out of the configuration, because the test does not know them: %s",
	} {
		paths := slices.DeleteFunc(slices.Sorted(maps.Keys(r)), func(path string) bool { return r[path] != treatment(treat) })
		if len(paths) > 0 {
			notes = append(notes, fmt.Sprintf(format, strings.Join(paths, ", ")))
		}
	}
	return notes
}

// isDuplicateAlias reports whether key is an alias of a setting that the block also has under its canonical name.
func (s *schema) isDuplicateAlias(settings cluster.Settings, key string) bool {
	name, _, _ := s.lookUp(key)
	return name != key && settings[name] != nil
}
