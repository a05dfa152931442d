package explore

import (
	"encoding/json"
	"fmt"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// This file converts a failed random run to a script: a fixed list of requests and faults that can be shrunk and run
// on a real cluster. The conversion is called lifting. It reads the history that the harness, the simulated machine
// that runs the clients, has recorded.

// IsScript reports whether the run is a fixed list of requests and faults, without random workloads.
func (r Run) IsScript() bool { return r.script != nil }

// SameScript reports whether f and o are scripts that fail with the same claim and code, and differ only in
// names, numbers and waits.
func (f Finding) SameScript(o Finding) bool {
	return f.script != nil && o.script != nil && f.Name() == o.Name() && f.script.Fingerprint() == o.script.Fingerprint()
}

// Size describes the size of the run, such as "12 steps".
func (r Run) Size() string {
	if r.script != nil {
		return english.Plural(len(r.script.Steps), "step", "")
	}
	return fmt.Sprintf("%s, %s, %s and %s", english.Plural(len(r.Workloads), "workload", ""),
		english.Plural(len(r.Features), "feature", ""), english.Plural(len(r.Settings), "setting", ""),
		english.Plural(len(r.Steps), "fault", ""))
}

// writeScript writes s, if not nil, to the harness's machine. It omits the answers recorded by an earlier
// run, because parsing them would change the course of this run.
func writeScript(harness *simulation.Machine, s *script.Script) error {
	if s == nil {
		return nil
	}
	b, err := json.Marshal(s.Unanswered())
	if err != nil {
		return err
	}
	return harness.Root.Write(guest.ScriptFile, b)
}

// convertToScript converts the run of r to a script of its recorded requests and faults, and reports whether that is
// possible. Only the jetstream workload records its requests, and the Raft claim is not checked for scripts.
func (s Setup) convertToScript(r Result, f Failure) (Run, bool) {
	run := r.Run
	if run.script != nil || r.history == nil || s.Experiment != "" || f.Claim == raftClaimID {
		return run, run.script != nil // a run that is a script already needs no conversion
	}
	// FromHistory needs the steps in a plan's form: simultaneous faults on several nodes are joined into one step, and the
	// argument of a damage step has its key in a plan. It also needs the start of the fault phase on the history's
	// clock.
	lifted := script.FromHistory(r.history, renameDamageKey(joinSimultaneous(run.Steps), damageKeyInRun, damageKeyInPlan),
		int64(r.faultsBeganAt.Sub(r.history.Start)))
	// The script replaces everything that was random. Keep only the topology and the server settings.
	run.Workloads = nil
	run.Theme = ""
	run.Stage = guest.StageScript
	run.FaultsFor = Offset(maxFaultsFor)
	run.Variant = simulated.Variant{Topology: run.Topology, Settings: run.Settings}
	return Run{Start: run.Start, script: &lifted}, lifted.Check(s.layout(run.Start)) == nil
}
