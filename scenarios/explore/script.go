package explore

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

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
		return fmt.Sprintf("%d steps", len(r.script.Steps))
	}
	return fmt.Sprintf("%d workloads, %d features, %d settings and %d faults", len(r.Workloads), len(r.Features),
		len(r.Settings), len(r.Steps))
}

// writeScript writes s, if not nil, to the harness's machine. It omits the answers recorded by an earlier
// run, because parsing them would change the course of this run.
func writeScript(harness *simulation.Machine, s *script.Script) error {
	if s == nil {
		return nil
	}
	b, err := json.Marshal(s.Unanswered())
	return cmp.Or(err, harness.Root.Write(guest.ScriptFile, b))
}

// lifted converts the run of r to a script of its recorded requests and faults, and reports whether that is
// possible. Only the jetstream workload records its requests, and the Raft claim is not checked for scripts.
func (s Setup) lifted(r Result, f Failure) (Run, bool) {
	run := r.Run
	if run.script != nil || r.history == nil || s.Experiment != "" || f.Claim == raftClaim {
		return run, run.script != nil
	}
	lifted := script.FromHistory(r.history, renameDamageKey(joined(run.Steps), inRun, inPlan),
		int64(r.began.Sub(r.history.Start)))
	run.Workloads, run.Theme, run.Stage, run.FaultsFor = nil, "", guest.Scripted, Offset(maxFaultsFor)
	run.Variant = simulated.Variant{Topology: run.Topology, Settings: run.Settings}
	return Run{Start: run.Start, script: &lifted}, lifted.Check(s.layout(run.Start)) == nil
}
