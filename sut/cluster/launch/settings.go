package launch

import (
	"bytes"
	"encoding/json"
	"fmt"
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

// encode writes settings in nats-server's syntax, which accepts JSON as values.
func encode(s settings) ([]byte, error) {
	var b bytes.Buffer
	for _, key := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintf(&b, "%s: ", key)
		e := json.NewEncoder(&b)
		e.SetEscapeHTML(false) // '>' is a wildcard
		if err := e.Encode(s[key]); err != nil {
			return nil, fmt.Errorf("encode %s: %w", key, err)
		}
	}
	return b.Bytes(), nil
}
