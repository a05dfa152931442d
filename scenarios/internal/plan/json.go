package plan

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// JSON returns the plan with all its secrets, as [Parse] reads it.
func (p Plan) JSON() ([]byte, error) {
	p.Format = Format
	b, err := json.Marshal(p)
	if err != nil {
		return nil, fmt.Errorf("write the plan: %w", err)
	}
	return b, nil
}

// Parse reads a plan from JSON. It refuses keys that it does not know. It does not call [Plan.Check].
func Parse(content []byte) (p Plan, err error) {
	var head struct {
		Format string `json:"format"`
	}
	if err := json.Unmarshal(content, &head); err != nil {
		return p, fmt.Errorf("read the plan: %w", err)
	}
	if head.Format != Format {
		return p, fmt.Errorf("read the plan: its format is %q, and this version reads %q", head.Format, Format)
	}
	d := json.NewDecoder(bytes.NewReader(content))
	d.DisallowUnknownFields()
	if err := d.Decode(&p); err != nil {
		return p, fmt.Errorf("read the plan: %w", err)
	}
	return p, nil
}

// Files reads the credentials that the plan names, by their paths. A harness in the simulation needs
// a copy of them.
func (p Plan) Files() (map[string][]byte, error) {
	files := map[string][]byte{}
	var errs []error
	for _, c := range p.configs() {
		for _, path := range append(slices.Collect(maps.Values(c.Logins)), c.Credentials) {
			if path == "" {
				continue
			}
			b, err := os.ReadFile(path)
			files[path], errs = b, append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("read the credentials of the test clients: %w", err)
	}
	return files, nil
}

// configs lists the user's configurations: the common one, and those of single nodes.
func (p Plan) configs() (all []*cluster.ServerConfig) {
	if p.Config != nil {
		all = append(all, p.Config)
	}
	for _, n := range p.Topology.Nodes() {
		if n.Config != nil {
			all = append(all, n.Config)
		}
	}
	return all
}
