package launch

import (
	"maps"
	"net/url"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// settings are a configuration of nats-server.
type settings = cluster.Settings

// block copies a block of settings. A word such as "enabled" in its place is an empty block.
func block(v any) settings {
	b := settings{}
	if m, ok := v.(settings); ok {
		maps.Copy(b, m)
	}
	return b
}

// text is a setting that is a word, or "".
func text(v any) string {
	s, _ := v.(string)
	return s
}

func urls(scheme string, login *url.Userinfo, addresses []string) (all []string) {
	for _, a := range addresses {
		all = append(all, (&url.URL{Scheme: scheme, User: login, Host: a}).String())
	}
	return all
}

// words is a setting that takes one word or several.
func words(v any) (all []string) {
	switch v := v.(type) {
	case string:
		return []string{v}
	case []string:
		return slices.Clone(v)
	case []any:
		for _, word := range v {
			all = append(all, text(word))
		}
	}
	return all
}
