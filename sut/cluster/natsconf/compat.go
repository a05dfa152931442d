package natsconf

import (
	"maps"
	"slices"
	"strconv"

	"github.com/unibus/unibus/sut/cluster"
)

// spellings are the keys of a file, by the paths of their settings. Release a09a63c returned these keys.
type spellings map[string][]string

func (s spellings) addTo(settings cluster.Settings, path string) {
	if path == "authorization.users.0" && s["authorization.users"] == nil {
		path = "authorization" // see moveUser
	}
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		at, value := join(path, name), settings[name]
		if inner := block(value); inner != nil {
			s.addTo(inner, at)
		} else {
			for i, item := range list(value) {
				s.addTo(block(item), join(at, strconv.Itoa(i)))
			}
		}
		for _, key := range s[at] {
			settings[key] = value
		}
	}
}

// repeats reports whether a block also has the setting of this key under the harness's name.
func (s *schema) repeats(settings cluster.Settings, key string) bool {
	name, _, _ := s.lookUp(key)
	return name != key && settings[name] != nil
}
