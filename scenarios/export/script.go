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
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/planfile"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/spelling"
)

// ReadScript makes a test of an experiment or a plan with a script, or of the bundle of its run. ok is false for any
// other bundle.
func ReadScript(path string) (t ScriptTest, ok bool, err error) {
	kept := filepath.Join(reports.Recorded(path).LogDir(), plan.ScriptFile)
	switch {
	case isFile(path):
		t, err = scriptOfFile(path)
	case isFile(kept):
		t, err = scriptOfBundle(path, kept)
	default:
		return t, false, nil
	}
	switch {
	case err != nil:
		return t, true, err
	case t.Plan.ServerKind().Server().HasControlAPI():
		return t, true, ErrNotServer
	case !semver.IsValid(t.Release):
		t.caveats = append(t.caveats, "the build "+t.Release+": name it with NATS_SERVER")
	}
	t.Plan.Sync = cmp.Or(t.Plan.Sync, "2m") // the default of nats-server
	t.Defect.Versions, t.Defect.Configuration = []string{"nats-server " + t.Release}, []string{t.Plan.TopologySummary()}
	t.Defect.Script, t.Defect.Steps = true, t.Plan.Script.Lines()
	t.Defect.Expected = cmp.Or(t.Defect.Expected, "Each step below gets the answer that it wants.")
	return t, true, t.Plan.Layout().Check()
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}

func scriptOfFile(path string) (ScriptTest, error) {
	p, err := planfile.Read(path, "")
	if err == nil && p.Script == nil {
		err = fmt.Errorf("%s has no script: run it, and export its bundle", path)
	}
	return ScriptTest{Plan: p.Redacted(), Release: strings.TrimPrefix(p.Server, string(cluster.NATSServer)+"@"),
		Defect: Defect{Observed: "The test prints the answers."}}, err
}

func scriptOfBundle(dir, kept string) (t ScriptTest, _ error) {
	proof, noProof := reports.ReadProof(dir)
	h, noHistory := reports.ReadHistory(dir)
	text, noFile := spelling.ReadFile(kept, plan.MaxBytes)
	p, noPlan := plan.Parse(text)
	if err := cmp.Or(noProof, noHistory, noFile, noPlan); err != nil || p.Script == nil {
		return t, cmp.Or(err, fmt.Errorf("%s has no script", kept))
	}
	t = ScriptTest{Plan: p, Release: proof.Evidence.Build.Version, Defect: Defect{Observed: proof.Why}}
	var witnesses []int64
	if failed := proof.Failed(); len(failed) > 0 {
		// A wanted answer is the plainest test.
		c := failed[max(0, slices.IndexFunc(failed, func(c reports.ClaimResult) bool { return plan.IsWantClaim(c.Claim.ID) }))]
		t.Defect.Observed, t.Defect.Expected = c.Result.Reason, c.Claim.Text
		if len(c.Result.Witnesses) > 0 {
			witnesses = c.Result.Witnesses[0].Ops
		}
		t.Stalls = slices.Contains([]string{check.Converged{}.Name(), check.Exits{}.Name()}, c.Claim.Spec.Checker)
		if len(witnesses) == 0 && !t.Stalls && !plan.IsWantClaim(c.Claim.ID) {
			t.caveats = append(t.caveats, "the check of "+c.Claim.ID)
		}
	}
	t.Plan.Script = new(p.Script.WithAnswers(h, witnesses))
	return t, nil
}
