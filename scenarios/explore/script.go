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

// IsScript reports whether the run is a list of requests and faults, and draws none.
func (r Run) IsScript() bool { return r.script != nil }

// SameScript reports whether two findings are one: their scripts differ only in names, numbers and waits.
func (f Finding) SameScript(o Finding) bool {
	return f.script != nil && o.script != nil && f.Name() == o.Name() && f.script.Shape() == o.script.Shape()
}

// Size counts what a run consists of.
func (r Run) Size() string {
	if r.script != nil {
		return fmt.Sprintf("%d steps", len(r.script.Steps))
	}
	return fmt.Sprintf("%d workloads, %d features, %d settings and %d faults", len(r.Workloads), len(r.Features),
		len(r.Settings), len(r.Steps))
}

// handOverScript leaves out the answers of an earlier run: reading them would change this one.
func handOverScript(harness *simulation.Machine, s *script.Script) error {
	if s == nil {
		return nil
	}
	b, err := json.Marshal(s.Unanswered())
	return cmp.Or(err, harness.Root.Write(guest.ScriptFile, b))
}

// lifted returns the run of a result as a script. Only the workload jetstream records its requests, and only
// some claims judge a script.
func (s Setup) lifted(r Result, f Failure) (Run, bool) {
	run := r.Run
	if run.script != nil || r.history == nil || s.Experiment != "" || f.Claim == raftClaim {
		return run, run.script != nil
	}
	lifted := script.Lift(r.history, respelled(joined(run.Steps), inRun, inPlan), int64(r.began.Sub(r.history.Start)))
	run.Workloads, run.Theme, run.Stage, run.FaultsFor = nil, "", guest.Scripted, Offset(maxFaultsFor)
	run.Variant = simulated.Variant{Topology: run.Topology, Settings: run.Settings}
	return Run{Start: run.Start, script: &lifted}, lifted.Check(s.layout(run.Start)) == nil
}
