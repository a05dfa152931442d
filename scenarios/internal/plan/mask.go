package plan

import (
	"bytes"
	"encoding/json"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// A simulated run must be the same on every host, but even the length of a path changes its timing. Package simulated
// therefore replaces a plan's host-specific strings with placeholders before the run, and restores them afterwards.
// This file knows where a plan has such strings.

// MaskHostStrings takes a plan's JSON and returns it with mask applied to every host path and to all text that is only
// for display. The order of the calls to mask does not depend on those strings, because the caller numbers its
// placeholders in that order.
func MaskHostStrings(content []byte, mask func(string) string) ([]byte, error) {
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
	p.Kind = p.ServerKind() // may be derived from the server's path, so fix it before that is masked
	p.Command = mask(p.Command)
	p.Doc = mask(p.Doc)
	p.Server = maskBuild(p.Server)
	for i, note := range p.LeftOut {
		p.LeftOut[i] = mask(strings.TrimSuffix(note, ".")) // the report adds a period, and cannot trim a masked one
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
		// A step's JSON arguments can name files and server builds.
		args := replaceStrings(s.Args, filesReadBy(s), mask)
		p.Steps[i].Args = replaceStrings(args, requirementsOf(s).Builds, maskBuild)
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
