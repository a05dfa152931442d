package natsconf

import (
	"maps"
	"slices"
	"strconv"

	"github.com/unibus/unibus/sut/cluster"
)

// spellings maps a setting's canonical path to the keys that the user's file has for it. [Read] returns these keys
// as well as the canonical ones, for callers written against release a09a63c.
type spellings map[string][]string

// addTo copies each value in settings, recursively, to the keys under which the file has it. path is the path of
// the settings block.
func (s spellings) addTo(settings cluster.Settings, path string) {
	if path == "authorization.users.0" && s["authorization.users"] == nil {
		path = "authorization" // convertSingleUser made this entry from the block's single user
	}
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		at, value := joinPath(path, name), settings[name]
		if inner := asBlock(value); inner != nil {
			s.addTo(inner, at)
		} else {
			for i, item := range asList(value) {
				s.addTo(asBlock(item), joinPath(at, strconv.Itoa(i)))
			}
		}
		for _, key := range s[at] {
			settings[key] = value
		}
	}
}

// isDuplicateAlias reports whether key is an alias of a setting that the block also has under its canonical name.
func (s *schema) isDuplicateAlias(settings cluster.Settings, key string) bool {
	name, _, _ := s.lookUp(key)
	return name != key && settings[name] != nil
}
