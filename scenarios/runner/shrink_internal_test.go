package runner

import (
	"io"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/explore"
)

// failing is the proof of a run in which one claim fails; none for "".
func failing(claim, code string) reports.Proof {
	p := reports.Proof{Status: reports.StatusPass}
	if claim != "" {
		p.Status, p.Claims = reports.StatusFail, make([]reports.ClaimResult, 1)
		p.Claims[0].Claim = reports.Claim{ID: claim, Expect: check.Pass}
		p.Claims[0].Result = check.Result{Verdict: check.Fail, Code: code}
	}
	return p
}

// A smaller plan counts as failing only with a claim that the whole one failed.
func TestShrinkKeepsToTheFirstFailure(t *testing.T) {
	s := &shrinker{opts: &Options{}, tries: 2, out: io.Discard}
	for i, c := range []struct {
		runs []string
		want bool
	}{{[]string{"", "intact"}, true}, {[]string{"converged", ""}, false}, {[]string{"intact"}, true}} {
		left := c.runs
		got, err := s.fails(t.Context(), "", func(*Options) ([]reports.Proof, error) {
			p := failing(left[0], "x")
			left = left[1:]
			return []reports.Proof{p}, nil
		})
		if err != nil || got != c.want || len(left) > 0 {
			t.Errorf("plan %d: %t, %v; the runs %q were not made", i+1, got, err, left)
		}
	}
}

func TestVerdictOnAFinding(t *testing.T) {
	f := explore.Finding{Failure: explore.Failure{Claim: "stream-intact", Code: check.CodeAckedMissing}}
	for want, p := range map[string]reports.Proof{
		": REPRODUCED by stream-intact": failing("stream-intact", check.CodeAckedMissing),
		"UNDECIDED, for the reason":     failing("stream-intact", check.CodeSequenceGap),
		": NOT REPRODUCED":              failing("", ""),
		": UNDECIDED":                   failing("recovery", check.CodeNotConverged),
	} {
		if got := reproductionVerdict(f, p, nil, "f.json"); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAStallIsReproducedOnlyWithItsError(t *testing.T) {
	f := explore.Finding{Failure: explore.Failure{Claim: "converged", Code: check.CodeNotConverged},
		Identity: &explore.Identity{Facts: "node-not-ready", Errors: "stream could not be recovered"}}
	for want, line := range map[string]string{
		": REPRODUCED": "stream 'BUS > S1' could not be recovered", ": UNDECIDED": "stream 'BUS > S1' is catching up",
	} {
		bundle := fstest.MapFS{"logs/n2/daemon.log": {Data: []byte("[1] 2030/01/01 00:00:01.5 [WRN] " + line + "\n")}}
		if got := reproductionVerdict(f, failing("converged", f.Code), bundle, "f.json"); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
