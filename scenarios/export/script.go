package export

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/planfile"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// This file prepares the export of a script, a fixed list of requests and faults, as a standalone Go test for
// nats-server. The script comes from a file or from a bundle, the directory with a run's history and its proof (the
// verdict of each claim about the run).

// ReadScript returns the test for path, which is an experiment or plan file with a script, or the bundle of a run of
// such a file. ok is false if path is neither a file nor a bundle with a script.
func ReadScript(path string) (t ScriptTest, ok bool, err error) {
	scriptFile := filepath.Join(bundle.Recorded(path).LogDir(), plan.ScriptFile)
	switch {
	case isFile(path):
		t, err = scriptOfFile(path)
	case isFile(scriptFile):
		t, err = scriptOfBundle(path, scriptFile)
	default:
		return t, false, nil
	}
	switch {
	case err != nil:
		return t, true, err
	case t.Plan.ServerKind().Server().HasControlAPI(): // membershipd, which the exported test cannot run
		return t, true, ErrNotServer
	case !semver.IsValid(t.Release): // not a release; caveats list what the exported test lacks
		t.caveats = append(t.caveats, "the build "+t.Release+": name it with NATS_SERVER")
	}
	t.Plan.Sync = cmp.Or(t.Plan.Sync, "2m") // the default of nats-server
	t.Defect.Versions = []string{"nats-server " + t.Release}
	t.Defect.Configuration = []string{t.Plan.TopologySummary()}
	t.Defect.Script = true
	t.Defect.Steps = t.Plan.Script.Lines()
	t.Defect.Expected = cmp.Or(t.Defect.Expected, "Each step below gets the answer that it wants.")
	return t, true, t.Plan.Layout().Check()
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}

// scriptOfFile returns the test for an experiment or plan file.
func scriptOfFile(path string) (ScriptTest, error) {
	p, err := planfile.Read(path, "")
	if err == nil && p.Script == nil {
		err = fmt.Errorf("%s has no script: run it, and export its bundle", path)
	}
	// Redacted removes anything that may be secret, such as server configurations.
	return ScriptTest{Plan: p.Redacted(), Release: strings.TrimPrefix(p.Server, string(cluster.NATSServer)+"@"),
		Defect: Defect{Observed: "The test prints the answers."}}, err
}

// scriptOfBundle returns the test for the bundle in dir, whose plan is in scriptFile. The script is annotated with the
// answers that the run got, and the test looks for one of the claims that failed.
func scriptOfBundle(dir, scriptFile string) (t ScriptTest, _ error) {
	proof, err := bundle.ReadProof(dir)
	if err != nil {
		return t, err
	}
	h, err := bundle.ReadHistory(dir)
	if err != nil {
		return t, err
	}
	text, err := spelling.ReadFile(scriptFile, plan.MaxBytes)
	if err != nil {
		return t, err
	}
	p, err := plan.Parse(text)
	if err != nil {
		return t, err
	}
	if p.Script == nil {
		return t, fmt.Errorf("%s has no script", scriptFile)
	}
	t = ScriptTest{Plan: p, Release: proof.Evidence.Build.Version, Defect: Defect{Observed: proof.Why}}
	var witnesses []int64 // IDs of the operations that show the failure
	if failed := proof.Failed(); len(failed) > 0 {
		// Prefer a claim about an expected answer, because it makes the simplest test.
		c := failed[0]
		if i := slices.IndexFunc(failed, func(c reports.ClaimResult) bool { return plan.IsWantClaim(c.Claim.ID) }); i >= 0 {
			c = failed[i]
		}
		t.Defect.Observed, t.Defect.Expected = c.Result.Reason, c.Claim.Text
		if len(c.Result.Witnesses) > 0 {
			witnesses = c.Result.Witnesses[0].Ops
		}
		// A stall is a cluster that does not converge, or a node that exits.
		t.Stalls = slices.Contains([]string{check.Converged{}.Name(), check.Exits{}.Name()}, c.Claim.Spec.Checker)
		// The test can detect witnesses' answers, a stall or an unexpected answer, but no other failure.
		if len(witnesses) == 0 && !t.Stalls && !plan.IsWantClaim(c.Claim.ID) {
			t.caveats = append(t.caveats, "the check of "+c.Claim.ID)
		}
	}
	t.Plan.Script = new(p.Script.WithAnswers(h, witnesses))
	return t, nil
}
