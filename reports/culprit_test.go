package reports_test

import (
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

func TestCulprit(t *testing.T) {
	failed := func(id string, checker check.Checker, code string, at int64) reports.ClaimResult {
		return reports.ClaimResult{Claim: reports.Claim{ID: id, Spec: check.Of(checker), Expect: check.Pass},
			Result: check.Result{Verdict: check.Fail, Code: code, Witnesses: []check.Witness{{At: at}}}}
	}
	type claims = []reports.ClaimResult
	var (
		open        = reports.ClaimResult{Result: check.Result{Verdict: check.Inconclusive, Code: check.CodeTooFewAcked}}
		stalled     = reports.ClaimResult{Result: check.Result{Verdict: check.Inconclusive, Code: check.CodeStalled}}
		outage      = failed("writes", check.Availability{}, check.CodeUnavailable, 200)
		silence     = failed("requests-answered", check.Answered{}, check.CodeNoAnswer, 200)
		earlierHang = failed("requests-answered", check.Answered{}, check.CodeNoAnswer, 50)
		appPasses   = reports.ClaimResult{Claim: reports.Claim{ID: "app-works"}, Satisfied: true}
		appCutOff   = reports.ClaimResult{Claim: appPasses.Claim, Result: check.Result{Code: check.CodeNoMark}}
		loss        = failed("intact", check.StreamAccounting{}, check.CodeAckedMissing, 200)
		duplicate   = failed("intact", check.StreamAccounting{}, check.CodeDuplicated, 200)
		refusal     = failed("model", check.JetStream{}, "wrong-refusal", 200)
		want        = failed("as-wanted", check.Measured{}, check.CodeNotSame, 200)
		earlierWant = failed("as-wanted", check.Measured{}, check.CodeNotSame, 50)
		appBug      = failed("app-works", check.Application{}, "acked-without-work", 200)

		harnessError = reports.Evidence{Errors: []string{"no answer"}}
		fullDisk     = reports.Evidence{Errors: []string{"full"}, MachineProblem: &reports.MachineProblem{Since: 100}}
		laterProblem = reports.Evidence{Errors: []string{"full"}, MachineProblem: &reports.MachineProblem{Since: 60e9}}
		interrupted  = reports.Evidence{Errors: []string{"interrupted"}, Interrupted: true}
		experiment   = reports.Evidence{Family: reports.ExperimentFamily}
	)
	doomed := loss
	doomed.Result.Unavoidable = true
	for name, c := range map[string]struct {
		evidence reports.Evidence
		claims   claims
		want     reports.Culprit
	}{
		"too little evidence":        {reports.Evidence{}, claims{open}, reports.CulpritBuild},
		"a stall":                    {reports.Evidence{}, claims{stalled}, reports.CulpritMachine},
		"a stall that explains half": {reports.Evidence{}, claims{stalled, open}, reports.CulpritBuild},
		"a harness error":            {harnessError, claims{outage}, reports.CulpritBuild},

		"an outage on a full disk":      {fullDisk, claims{outage}, reports.CulpritMachine},
		"an outage long before":         {laterProblem, claims{outage}, reports.CulpritBuild},
		"refusals on a full disk":       {fullDisk, claims{want, refusal}, reports.CulpritMachine},
		"a want before the disk fills":  {fullDisk, claims{earlierWant}, reports.CulpritBuild},
		"silence on a full disk":        {fullDisk, claims{silence}, reports.CulpritMachine},
		"silence before the disk fills": {fullDisk, claims{earlierHang}, reports.CulpritBuild},
		"a loss on a full disk":         {fullDisk, claims{want, loss}, reports.CulpritBuild},
		"a duplicate on a full disk":    {fullDisk, claims{duplicate}, reports.CulpritBuild},

		"an outage at an interrupt":   {interrupted, claims{outage}, reports.CulpritInterrupt},
		"silence before an interrupt": {interrupted, claims{silence}, reports.CulpritBuild},
		"a want at an interrupt":      {interrupted, claims{want}, reports.CulpritBuild},

		"a want of a regression test":     {reports.Evidence{}, claims{want}, reports.CulpritBuild},
		"a want of an experiment":         {experiment, claims{want}, reports.CulpritExperiment},
		"an unavoidable loss in one":      {experiment, claims{doomed}, reports.CulpritExperiment},
		"a loss in an experiment":         {experiment, claims{want, loss}, reports.CulpritBuild},
		"silence in an experiment":        {experiment, claims{silence}, reports.CulpritBuild},
		"an application that passes":      {reports.Evidence{}, claims{appPasses, open}, reports.CulpritBuild},
		"an application that was cut off": {harnessError, claims{appCutOff}, reports.CulpritBuild},
		"a bug of the application":        {experiment, claims{appBug}, reports.CulpritApplication},
		"a loss beside that bug":          {experiment, claims{appBug, loss}, reports.CulpritBuild},
	} {
		p := reports.Proof{Status: reports.StatusInconclusive, Evidence: c.evidence, Claims: c.claims}
		if len(p.Failed()) > 0 && len(c.evidence.Errors) == 0 {
			p.Status = reports.StatusFail
		}
		if got := p.Culprit(); got != c.want {
			t.Errorf("%s: the culprit is %q, want %q", name, got, c.want)
		}
	}
}
