package explore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// This file defines the plan of one simulated run of 'chaos explore', and validates it. The plan of a failed run is
// saved as a finding, which a user can edit and replay.

// Limits of a run that a person has edited.
const (
	maxSteps  = 20_000
	maxOffset = Offset(24 * time.Hour) // no step or reseed may be later
)

// A Run determines everything that happens in a simulated run. With the same builds, equal Run values produce
// executions that are identical byte for byte.
type Run struct {
	Start
	// Reseeds lists when the random sources of the machines and the network are reseeded. The first reseed is
	// at offset 0.
	Reseeds []Reseed `json:"reseeds"`
	// Steps are the faults and operator actions. Each must have a start time.
	Steps []engine.StepSpec `json:"steps,omitempty"`

	script *script.Script // replaces the workloads and steps; nil for none
}

// A Start describes a cluster and its workloads at the time when the faults begin.
type Start struct {
	Seed      uint64   `json:"seed"` // determines all earlier events, and the clients' choices
	Workloads []string `json:"workloads,omitempty"`
	Stage     string   `json:"stage,omitempty"` // the state in which the faults find the cluster; "" means Running
	FaultsFor Offset   `json:"faults_for"`      // length of the fault phase, after which the cluster must recover
	// LockPauses delays the nodes' goroutines at locks during the fault phase. Each reseed picks different call
	// sites.
	LockPauses simulation.PauseStrategy `json:"lock_pauses,omitempty"`
	// Corrupts allows damage to the files of a server that does not promise to repair them. The run then
	// fails only if a node panics or hangs.
	Corrupts bool   `json:"corrupts,omitempty"`
	Theme    string `json:"theme,omitempty"` // the feature that the other features were picked to suit; "" for none
	simulated.Variant
}

// A Reseed is a point in time from which a run continues with a new random seed.
type Reseed struct {
	At   Offset `json:"at"`
	Seed uint64 `json:"seed"`
}

// An Offset is a time since the [Start].
type Offset time.Duration

// MarshalText writes "1.25s".
func (o Offset) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText reads what MarshalText writes.
func (o *Offset) UnmarshalText(b []byte) error {
	d, err := time.ParseDuration(string(b))
	*o = Offset(d)
	return err
}

func (o Offset) String() string { return time.Duration(o).String() }

func stepStart(step engine.StepSpec) Offset { return Offset(*step.At) }

func stepEnd(step engine.StepSpec) Offset { return Offset(*step.At + step.For) }

// stepsBetween returns the steps that begin in [from, until).
func stepsBetween(steps []engine.StepSpec, from, until Offset) []engine.StepSpec {
	return slices.DeleteFunc(slices.Clone(steps), func(s engine.StepSpec) bool {
		return stepStart(s) < from || stepStart(s) >= until
	})
}

// Lines describes each step in one line.
func (r Run) Lines() (lines []string) {
	if r.script != nil {
		return r.script.Lines()
	}
	for _, step := range r.Steps {
		line := fmt.Sprintf("%7.3fs  %s on %s", time.Duration(*step.At).Seconds(), describeStep(step),
			cmp.Or(step.Target.String(), "meta"))
		if step.For > 0 {
			line += fmt.Sprintf(", for %v", time.Duration(step.For).Round(time.Millisecond))
		}
		lines = append(lines, line)
	}
	return lines
}

// describeStep formats a step's verb and parameters, as in "crash (file: meta.sum, write: 1)".
func describeStep(step engine.StepSpec) string {
	var args map[string]json.RawMessage
	if json.Unmarshal(step.Args, &args) != nil || len(args) == 0 {
		return step.Verb
	}
	var parts []string
	for _, key := range slices.Sorted(maps.Keys(args)) {
		parts = append(parts, key+": "+string(bytes.Trim(args[key], `"`)))
	}
	return step.Verb + " (" + strings.Join(parts, ", ") + ")"
}

// check validates a run, which may come from a finding that a user has edited.
func (r Run) check(t cluster.Topology) error {
	if len(r.Reseeds) == 0 || r.Reseeds[0].At != 0 {
		return errors.New("the run has no initial seed: its first reseed must be at time 0")
	}
	late := func(at Reseed) bool { return at.At > maxOffset }
	if max(len(r.Steps), len(r.Reseeds)) > maxSteps || slices.ContainsFunc(r.Reseeds, late) {
		return fmt.Errorf("a run may have at most %d steps and as many reseeds, all within %v", maxSteps, maxOffset)
	}
	for i, step := range r.Steps {
		if err := r.checkStep(step, t); err != nil {
			return fmt.Errorf("step %d (%s): %w", i+1, step.Verb, err)
		}
	}
	if r.script == nil {
		if err := allKnown("stage", []string{cmp.Or(r.Stage, Running)}, Stages()); err != nil {
			return err
		}
		return r.Start.check()
	}
	if r.Stage != guest.StageScript || len(r.Steps)+len(r.Workloads) > 0 {
		return fmt.Errorf("a run with a script must have the stage %q and no other steps or workloads", guest.StageScript)
	}
	if err := r.script.Check(t); err != nil {
		return err
	}
	return r.Start.check()
}

func (s Start) check() error {
	pauses := simulation.Pauses{Strategy: s.LockPauses}
	if err := pauses.Check(); err != nil {
		return err
	}
	return Options{
		Workloads:  s.Workloads,
		FaultsFor:  time.Duration(s.FaultsFor),
		Features:   s.Features,
		Settings:   s.Settings,
		Topologies: []string{cmp.Or(s.Topology, variant.DefaultTopology)},
		Stages:     []string{cmp.Or(s.Stage, Running)},
	}.Check()
}

// checkStep validates one step. There are two ways to run a step. The injector, which controls the simulation from
// outside, applies a direct step at an exact time. The harness inside the simulation runs all other steps, with probes
// that measure their effect, and accepts them only during the fault phase.
func (r Run) checkStep(step engine.StepSpec, topology cluster.Topology) error {
	definition, ok := faults.Lookup(step.Verb)
	switch {
	case !ok:
		return errors.New("unknown fault or operator action")
	case step.At == nil || *step.At < 0 || step.For < 0:
		return errors.New("the step needs a start time, and its start time and duration must not be negative")
	case max(stepStart(step), Offset(step.For), stepEnd(step)) > maxOffset:
		return fmt.Errorf("the step must end within %v", maxOffset)
	case !isDirect(step) && stepStart(step) >= r.FaultsFor:
		return fmt.Errorf("the step must begin before the fault phase ends at %v", r.FaultsFor)
	case isDirect(step) && definition.Has(faults.MovesClock):
		// Skip the check of the arguments: the injector also makes clock jumps that are too small for a probe to see.
		step.Args = nil
	}
	if err := checkSimulable(definition); err != nil {
		return err
	}
	return definition.Check(step.Target, step.Args, topology)
}
