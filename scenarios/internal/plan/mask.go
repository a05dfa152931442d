package plan

import (
	"bytes"
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// Masked takes a plan's JSON and returns it with mask applied to every host path and to all text that is only for
// display. The order of the calls to mask does not depend on those strings.
func Masked(content []byte, mask func(string) string) ([]byte, error) {
	p, err := Parse(content)
	if err != nil {
		return nil, err
	}
	maskBuild := func(name string) string {
		if name == filepath.Base(name) { // a release or a commit
			return name
		}
		return mask(name)
	}
	p.Kind = p.ServerKind()
	p.Command, p.Doc, p.Server = mask(p.Command), mask(p.Doc), maskBuild(p.Server)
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
			site.Nodes[i].Build = maskBuild(n.Build)
		}
	}
	for i, s := range p.Steps {
		p.Steps[i].Args = replaceStrings(replaceStrings(s.Args, filesReadBy(s), mask), requires(s).Builds, maskBuild)
	}
	if p.App != nil {
		p.App.Dir = mask(p.App.Dir)
	}
	return p.JSON()
}

// replaceStrings replaces each JSON string in args that equals one of values with the result of replace.
func replaceStrings(args []byte, values []string, replace func(string) string) []byte {
	for _, value := range values {
		from, _ := json.Marshal(value) // strings always encode
		to, _ := json.Marshal(replace(value))
		args = bytes.ReplaceAll(args, from, to)
	}
	return args
}
