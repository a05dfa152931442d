package launch

import (
	"maps"
	"net/url"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// settings is a nats-server configuration, or one block of it.
type settings = cluster.Settings

// cloneBlock returns a shallow copy of a configuration block. Any other value, such as nil or "enabled", gives an empty
// block.
func cloneBlock(v any) settings {
	b := settings{}
	if m, ok := v.(settings); ok {
		maps.Copy(b, m)
	}
	return b
}

// asString returns v if it is a string, and "" otherwise.
func asString(v any) string {
	s, _ := v.(string)
	return s
}

// urls returns a URL for each host:port address. login may be nil.
func urls(scheme string, login *url.Userinfo, addresses []string) (result []string) {
	for _, a := range addresses {
		result = append(result, (&url.URL{Scheme: scheme, User: login, Host: a}).String())
	}
	return result
}

// stringList returns the values of a setting that accepts either a string or a list of strings.
func stringList(v any) (values []string) {
	switch v := v.(type) {
	case string:
		return []string{v}
	case []string:
		return slices.Clone(v)
	case []any:
		for _, word := range v {
			values = append(values, asString(word))
		}
	}
	return values
}
