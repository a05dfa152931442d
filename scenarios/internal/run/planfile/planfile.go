// Package planfile reads the plan of an experiment or of a file in JSON, and fits it to a server.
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
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/spelling"
)

// Read returns the checked plan of an experiment, or one in JSON. server replaces its own, unless it is "".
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

// ReadJSON reads a plan, unless the file is an experiment.
func ReadJSON(path string) (p plan.Plan, isPlan bool, err error) {
	isJSON := strings.HasSuffix(strings.ToLower(path), ".json")
	content, err := spelling.ReadFile(path, plan.MaxBytes)
	if err != nil && isJSON { // else experiment.Read reports it
		return p, true, err
	}
	var head struct {
		Format string          `json:"format"`
		Plan   json.RawMessage `json:"plan"` // as --dry-run --json prints it
	}
	if err := json.Unmarshal(content, &head); err != nil && isJSON {
		return p, true, fmt.Errorf("%s is not one value of JSON: %w", path, err)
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

// WithServer returns the plan for a server, which may be another one than its own.
func WithServer(p plan.Plan, server string) (plan.Plan, error) {
	if server == p.Server {
		return p, nil
	}
	if p.Server, p.Kind = server, kindOf(server); p.Kind == cluster.NATSServer {
		p.Mutant = ""
		return p, nil
	}
	if p.Config != nil && !reflect.DeepEqual(p.Config, plan.Unconfigured()) {
		return p, fmt.Errorf("--server: %s writes its own configuration, and cannot take that of the experiment", p.Kind)
	}
	p.Config = nil
	return p, nil
}

// kindOf is the program that a name of a server stands for.
func kindOf(server string) cluster.Kind {
	if kind, _, err := program.Parse(server); err == nil {
		return kind
	}
	return cluster.NATSServer
}
