package engine

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/unibus/unibus/faults"
)

// convergence is what [Converge] waits for.
const convergence = "all nodes to be ready and all replicas to agree"

func (s Scenario) recoveryLimit() time.Duration { return cmp.Or(s.Recovery, convergeTimeout) }

func (s Step) within(limit time.Duration) Step {
	s.limit = limit
	return s
}

// Waits describes the waits of a step that its name does not tell, for a dry run.
func (s Scenario) Waits(step Step) []string {
	switch {
	case step.Kind == KindConverge:
		return []string{fmt.Sprintf("waits up to %v for %s", s.recoveryLimit(), convergence)}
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

// waitsOfEach describes those of [eachStep].
func (s Scenario) waitsOfEach(spec StepSpec) (waits []string) {
	if spec.For > 0 {
		waits = append(waits, fmt.Sprintf("for: %v, in force on each node", spec.For))
	}
	if spec.Between != nil {
		return append(waits, fmt.Sprintf("between: %v, from one node to the next", *spec.Between))
	}
	return append(waits, fmt.Sprintf("between: up to %v to converge; beside other faults, up to %v for the node",
		s.recoveryLimit(), healthyTimeout))
}

// waitParameters describes the parameters with the tag "wait", as given or by default.
func waitParameters(d faults.Definition, args json.RawMessage) (waits []string) {
	if d.Params == nil {
		return nil
	}
	isWait := map[string]bool{}
	for _, f := range reflect.VisibleFields(d.Params) {
		isWait[f.Tag.Get("json")] = f.Tag.Get("wait") != ""
	}
	var given map[string]string
	_ = json.Unmarshal(args, &given) // it skips the values that are no text, and so no duration
	for _, p := range d.Parameters() {
		if value := cmp.Or(given[p.Name], p.Default); isWait[p.Name] && value != "" {
			waits = append(waits, fmt.Sprintf("%s: %s, %s", p.Name, value, p.Doc))
		}
	}
	return waits
}
