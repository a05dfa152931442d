package reports

import (
	"fmt"

	"github.com/unibus/unibus/reports/check"
)

// A Tally counts the results that a proof's status depends on.
type Tally struct {
	Claims, Verified    int           // claims that must pass, and those that did
	Failed, Open        []ClaimResult // claims that failed, the most severe first, and claims without a verdict
	Controls, Expected  int           // negative controls, and those that failed as expected
	Corrupted, Detected int           // corrupted histories that the checkers were given, and those that they rejected
	Blind               []string      // describes each control or self-test in which a checker missed the problem
	Unjudged            []SelfTest    // losses that were planted in a stream, bucket or consumer and not detected
}

// Tally counts the proof's claims and self-tests.
func (p Proof) Tally() Tally {
	var t Tally
	for _, r := range p.GravestFirst() {
		switch c := r.Claim; {
		case c.Information:
		case c.NegativeControl():
			t.Controls++
			if r.Satisfied {
				t.Expected++
				continue
			}
			if r.Stalled() {
				t.Open = append(t.Open, r)
				continue
			}
			t.Blind = append(t.Blind, fmt.Sprintf("the negative control %s should fail with %q and was %s",
				c.ID, c.ExpectCode, VerdictWithCode(r.Result.Verdict, r.Result.Code)))
		default:
			t.Claims++
			switch {
			case r.Satisfied:
				t.Verified++
			case r.Result.Verdict == check.Fail:
				t.Failed = append(t.Failed, r)
			default:
				t.Open = append(t.Open, r)
			}
		}
	}
	for _, x := range p.SelfTests {
		if x.Skipped {
			continue
		}
		t.Corrupted++
		if x.Detected {
			t.Detected++
			continue
		}
		if x.Object != "" {
			t.Unjudged = append(t.Unjudged, x)
			continue
		}
		t.Blind = append(t.Blind, fmt.Sprintf("the checker of %s gave the corrupted history %q the verdict %s",
			x.Claim, x.Corruption, VerdictWithCode(x.Got, x.Code)))
	}
	return t
}

// VerdictWithCode formats a verdict like "fail (acked-missing)".
func VerdictWithCode(v check.Verdict, code string) string {
	if code == "" {
		return v.String()
	}
	return v.String() + " (" + code + ")"
}
