// Package planfile loads a plan, the list of a scenario's steps, from an experiment file or a JSON file. It also adapts
// a plan to a server other than the one that the file names.
package planfile

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Read loads and validates the plan in an experiment file or a JSON file. A non-empty server overrides the server named
// in the file.
func Read(path, server string) (plan.Plan, error) {
	p, isPlan, err := ReadJSON(path)
	if !isPlan {
		var x *experiment.File
		if x, err = experiment.Read(path); err == nil {
			p = x.Plan()
		}
	}
	if err == nil {
		p, err = WithServer(p, cmp.Or(server, p.Server, string(engine.DefaultKind)))
	}
	if err == nil {
		err = p.Check()
	}
	return p, err
}

// ReadJSON reads a JSON plan. If isPlan is false, the caller should read the file as an experiment instead. A JSON
// document is a plan if it has a top-level "format" or "plan" key.
func ReadJSON(path string) (p plan.Plan, isPlan bool, err error) {
	isJSON := strings.HasSuffix(strings.ToLower(path), ".json")
	content, err := spelling.ReadFile(path, plan.MaxBytes)
	if err != nil && isJSON { // for other files, experiment.Read reports the error
		return p, true, err
	}
	var head struct {
		Format string          `json:"format"`
		Plan   json.RawMessage `json:"plan"` // as --dry-run --json prints it
	}
	if err := json.Unmarshal(content, &head); err != nil && isJSON {
		return p, true, fmt.Errorf("%s is not a single JSON value: %w", path, err)
	}
	switch {
	case head.Format != "":
	case head.Plan != nil:
		content = head.Plan
	default:
		return p, false, nil
	}
	if p, err = plan.Parse(content); err != nil {
		return p, true, fmt.Errorf("%s: %w", path, err)
	}
	p.Command = plan.RunCommand(path)
	return p, true, nil
}

// WithServer returns p adapted to run on server. It fails if p has a nats-server configuration and server is a program
// that generates its own.
func WithServer(p plan.Plan, server string) (plan.Plan, error) {
	if server == p.Server {
		return p, nil
	}
	p.Server, p.Kind = server, kindOf(server)
	if p.Kind == cluster.NATSServer {
		p.Mutant = "" // a mutant is a deliberate bug, and exists only for membershipd
		return p, nil
	}
	// Unconfigured is the placeholder for an experiment without a configuration, so dropping it loses nothing.
	if p.Config != nil && !reflect.DeepEqual(p.Config, plan.DefaultServerConfig()) {
		return p, fmt.Errorf("--server: %s writes its own configuration and cannot use the experiment's", p.Kind)
	}
	p.Config = nil
	return p, nil
}

// kindOf returns the kind of program that server names. A name that cannot be parsed is taken to be nats-server.
func kindOf(server string) cluster.Kind {
	if kind, _, err := program.Parse(server); err == nil {
		return kind
	}
	return cluster.NATSServer
}
