package explore

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// bundledFinding is the copy of a finding in the bundle of its replay.
const bundledFinding = "finding.json"

// writeBundle seals and judges what the harness has recorded of a finding, in a folder below out.
func (s Setup) writeBundle(harness *simulation.Machine, f Finding, out string, began time.Time) error {
	dir, err := filepath.Abs(filepath.Join(out, ScenarioName))
	if err != nil {
		return err
	}
	ev, err := simulated.Evidence(harness)
	if err != nil {
		return err
	}
	// The command is set here: a path inside the simulation would change the run.
	file := filepath.Join(dir, bundledFinding)
	f.Target, ev.Command = s.Target, ReplayCommand(file)
	b, err := json.Marshal(ev)
	if err := cmp.Or(err, harness.Root.Write(simulated.EvidenceFile, b), f.Write(file)); err != nil {
		return fmt.Errorf("write the bundle: %w", err)
	}
	job := s.job
	job.Harness = s.Harness
	_, err = simulated.Judge(harness, job, dir, began)
	return err
}

// ReplayCommand is what a reader types to repeat the finding in a file.
func ReplayCommand(file string) string { return "chaos replay " + plan.ShellQuote(file) }

// RunCommand is what a reader types to try the finding in a file on real servers.
func RunCommand(file string) string { return plan.RunCommand(file) }
