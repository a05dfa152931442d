package plan

import (
	"bytes"
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// Masked returns the JSON of a plan in which mask has replaced each path of this host, and each text
// that is only shown. The order of its calls does not depend on these texts.
func Masked(content []byte, mask func(string) string) ([]byte, error) {
	p, err := Parse(content)
	if err != nil {
		return nil, err
	}
	build := func(name string) string {
		if name == filepath.Base(name) { // a release or a commit
			return name
		}
		return mask(name)
	}
	p.Kind = p.ServerKind()
	p.Command, p.Doc, p.Server = mask(p.Command), mask(p.Doc), build(p.Server)
	for i, note := range p.LeftOut {
		p.LeftOut[i] = mask(strings.TrimSuffix(note, "."))
	}
	for _, c := range p.configs() {
		c.Credentials = mask(c.Credentials)
		for _, account := range slices.Sorted(maps.Keys(c.Logins)) {
			c.Logins[account] = mask(c.Logins[account])
		}
	}
	for _, site := range p.Topology.Clusters {
		for i, n := range site.Nodes {
			site.Nodes[i].Build = build(n.Build)
		}
	}
	for i, s := range p.Steps {
		p.Steps[i].Args = replaced(replaced(s.Args, pathsOf(s), mask), requires(s).Builds, build)
	}
	if p.App != nil {
		p.App.Dir = mask(p.App.Dir)
	}
	return p.JSON()
}

// replaced returns JSON with other values for some strings.
func replaced(args []byte, values []string, by func(string) string) []byte {
	for _, value := range values {
		from, _ := json.Marshal(value) // strings always encode
		to, _ := json.Marshal(by(value))
		args = bytes.ReplaceAll(args, from, to)
	}
	return args
}
