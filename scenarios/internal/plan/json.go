package plan

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// This file converts a plan, the description of one test run, to and from JSON. A plan is encoded in full to hand it to
// a harness in the simulation, and without its secrets ([Plan.Redacted]) to show it to others.

// JSON encodes the plan in the form that [Parse] reads. The result includes secrets; see [Plan.Redacted].
func (p Plan) JSON() ([]byte, error) {
	p.Format = Format
	b, err := json.Marshal(p)
	if err != nil {
		return nil, fmt.Errorf("write the plan: %w", err)
	}
	return b, nil
}

// Parse decodes a plan from JSON, and rejects unknown keys. It does not call [Plan.Check].
func Parse(content []byte) (p Plan, err error) {
	// Check the format first, so that a plan of another version is not reported as having unknown keys.
	var head struct {
		Format string `json:"format"`
	}
	if err := json.Unmarshal(content, &head); err != nil {
		return p, fmt.Errorf("read the plan: %w", err)
	}
	if head.Format != Format {
		return p, fmt.Errorf("read the plan: its format is %q, but this version reads %q", head.Format, Format)
	}
	d := json.NewDecoder(bytes.NewReader(withStrictTimes(content)))
	d.DisallowUnknownFields()
	if err := d.Decode(&p); err != nil {
		return p, fmt.Errorf("read the plan: %w", err)
	}
	for i := range p.Workloads {
		if err := p.Workloads[i].NormalizeSize(); err != nil {
			return p, Mistakes{{Part: InWorkloads, Index: i, Err: err}}
		}
	}
	return p, nil
}

// timeSetting matches a JSON key that holds a time, up to the opening quote (group 1), and its value (group 2).
var timeSetting = regexp.MustCompile(`("(?:opt_start_time|pause_until)"\s*:\s*")([^"]+)`)

// withStrictTimes rewrites the times in stream and consumer configurations to RFC 3339. Users may write other formats,
// but the types of nats.go can decode only that one.
func withStrictTimes(content []byte) []byte {
	return timeSetting.ReplaceAllFunc(content, func(setting []byte) []byte {
		m := timeSetting.FindSubmatch(setting)
		at, err := spelling.ParseTime(string(m[2]))
		if err != nil {
			return setting // the decoder reports it
		}
		return at.AppendFormat(slices.Clone(m[1]), time.RFC3339Nano)
	})
}

// Files reads the credentials and other files that the plan refers to, and returns their contents by path. A harness
// that runs inside the simulation needs a copy of them.
func (p Plan) Files() (map[string][]byte, error) {
	var paths []string
	for _, c := range p.configs() {
		paths = slices.AppendSeq(paths, maps.Values(c.Logins))
		paths = append(paths, c.Credentials)
	}
	for _, s := range p.explicitSteps() {
		paths = append(paths, filesReadBy(s)...)
	}
	files := map[string][]byte{}
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return path == "" }) {
		b, err := spelling.ReadFile(path, MaxBytes)
		if err != nil {
			return nil, fmt.Errorf("read the credentials of the test clients: %w", err)
		}
		files[path] = b
	}
	return files, nil
}

// JSONAndFiles returns what a harness in the simulation needs: [Plan.JSON] and [Plan.Files].
func (p Plan) JSONAndFiles() (content []byte, files map[string][]byte, err error) {
	if p.App != nil {
		if err := p.App.CheckSimulable(); err != nil {
			return nil, nil, err
		}
	}
	if files, err = p.Files(); err != nil {
		return nil, nil, err
	}
	content, err = p.JSON()
	return content, files, err
}

// Redacted returns a copy of the plan without anything that may be secret: server configurations, step parameters that
// come from files, and the application. [Plan.RedactedParts] names what was removed.
func (p Plan) Redacted() Plan {
	p.Format = Format
	// p shares its slices and pointers with the caller's plan, so copy each before changing it.
	p.Topology = cloneTopology(p.Topology)
	p.Steps = slices.Clone(p.Steps)
	withhold := func(what string) {
		if !slices.Contains(p.RedactedParts, what) {
			p.RedactedParts = append(slices.Clip(p.RedactedParts), what)
		}
	}
	// The default configuration has no secrets, and withholding it would keep the plan from being run.
	if c := p.Config; c != nil && !reflect.DeepEqual(*c, *DefaultServerConfig()) {
		p.Config = nil
		withhold("the configuration")
	}
	for _, site := range p.Topology.Clusters {
		for i, n := range site.Nodes {
			if n.Config != nil {
				site.Nodes[i].Config = nil
				withhold("the configuration of " + string(n.ID))
			}
		}
	}
	public := func(s engine.StepSpec) engine.StepSpec {
		s, keys := s.Public()
		for _, key := range keys {
			withhold(fmt.Sprintf("'%s' of %s", key, s.Verb))
		}
		return s
	}
	for i, s := range p.Steps {
		p.Steps[i] = public(s)
	}
	if p.Script != nil {
		p.Script = new(*p.Script)
		p.Script.Steps = slices.Clone(p.Script.Steps)
		for i, s := range p.Script.Steps {
			p.Script.Steps[i].Fault = public(s.Fault)
		}
	}
	if p.App != nil {
		p.App = nil
		withhold("the application")
	}
	return p
}

// DefaultServerConfig returns the configuration for a user who supplies none: nats-server's defaults.
func DefaultServerConfig() *cluster.ServerConfig {
	return &cluster.ServerConfig{Settings: cluster.Settings{}, Open: true} // Open: clients need no credentials
}

// filesReadBy returns the paths of the files that a step reads while it runs. They are the parameters tagged
// `file:"path"`.
func filesReadBy(s engine.StepSpec) (paths []string) {
	d, _ := faults.Lookup(s.Verb)
	var args map[string]json.RawMessage
	if d.Params == nil || json.Unmarshal(s.Args, &args) != nil { // Check reports invalid parameters
		return nil
	}
	for _, f := range reflect.VisibleFields(d.Params) {
		var path string
		key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Tag.Get("file") == "path" && json.Unmarshal(args[key], &path) == nil {
			paths = append(paths, path)
		}
	}
	return paths
}

// configs returns the user's server configurations: the shared configuration and any per-node configurations.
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
