package engine

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/unibus/unibus/faults"
)

// A dry run prints a plan's steps without running them. This file describes how long each step may wait. A step
// with the role "each" applies a fault to one node after another, and keeps it active ("in force") on each.

// convergenceText describes what [Converge] waits for, in progress output and dry runs.
const convergenceText = "all nodes to be ready and all replicas to agree"

// recoveryTimeout returns the timeout of a [Converge] step.
func (s Scenario) recoveryTimeout() time.Duration {
	return cmp.Or(s.Observe.ConvergeTimeout, convergeTimeout)
}

// withStatedTimeout returns a copy of the step that states its timeout, for [Scenario.Waits]. It does not enforce the
// timeout.
func (s Step) withStatedTimeout(limit time.Duration) Step {
	s.limit = limit
	return s
}

// Waits describes, for a dry run, the waits and timeouts of a step that are not evident from the step's name.
func (s Scenario) Waits(step Step) []string {
	switch {
	case step.Kind == KindConverge:
		return []string{fmt.Sprintf("waits up to %v for %s", s.recoveryTimeout(), convergenceText)}
	case step.limit > 0:
		return []string{fmt.Sprintf("waits up to %v", step.limit)}
	}
	d, ok := faults.Lookup(step.Spec.Verb)
	if !ok {
		return nil
	}
	waits := waitParameters(d, step.Spec.Args)
	if d.On == faults.OnNodes && step.Spec.Target.Role == faults.RoleEach {
		waits = append(waits, s.waitsOfEach(step.Spec)...)
	}
	return waits
}

// waitsOfEach describes the waits of a step made by [eachStep].
func (s Scenario) waitsOfEach(spec StepSpec) (waits []string) {
	if spec.For > 0 {
		waits = append(waits, fmt.Sprintf("for: %v, active on each node", spec.For))
	}
	if spec.Between != nil {
		return append(waits, fmt.Sprintf("between: %v, from one node to the next", *spec.Between))
	}
	return append(waits, fmt.Sprintf("between: up to %v to converge; during other faults, up to %v for the node",
		s.recoveryTimeout(), healthyTimeout))
}

// waitParameters describes the fault's parameters that have the struct tag "wait", with their given or default
// values.
func waitParameters(d faults.Definition, args json.RawMessage) (waits []string) {
	if d.Params == nil {
		return nil
	}
	isWait := map[string]bool{}
	for _, f := range reflect.VisibleFields(d.Params) {
		isWait[f.Tag.Get("json")] = f.Tag.Get("wait") != ""
	}
	var given map[string]string
	_ = json.Unmarshal(args, &given) // skips non-string values, which cannot be durations
	for _, p := range d.Parameters() {
		if value := cmp.Or(given[p.Name], p.Default); isWait[p.Name] && value != "" {
			waits = append(waits, fmt.Sprintf("%s: %s, %s", p.Name, value, p.Doc))
		}
	}
	return waits
}
