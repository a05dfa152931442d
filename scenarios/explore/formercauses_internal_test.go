package explore

import (
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

func TestStoredCauseIsReadInTodaysWording(t *testing.T) {
	f, err := ReadFinding("../regress/testdata/generated/condition-disk-full.json")
	if want := "N of N keys had operations that are not linearizable"; err != nil || f.Cause != want {
		t.Errorf("got the cause %q (%v), want %q", f.Cause, err, want)
	}
}

// The shrinker removes faults, which lowers the number of cases. That must not change the cause.
func TestCauseOfAnApplicationIgnoresTheNumberOfCases(t *testing.T) {
	claim := reports.Claim{ID: "app-duplicates", Text: "The application stores no message twice."}
	claim.Spec.Checker = check.Application{}.Name()
	one := appSymptom(claim, check.Result{Reason: "1 message was stored twice."})
	two := appSymptom(claim, check.Result{Reason: "2 messages were stored twice."})
	if one.cause != two.cause {
		t.Errorf("the causes differ: %q and %q", one.cause, two.cause)
	}
	for stored, want := range map[string]string{one.cause: one.cause, "Messages stored twice": ""} {
		if got := currentCause(Finding{Failure: Failure{Claim: claim.ID}, Cause: stored}); got != want {
			t.Errorf("the stored cause %q is read as %q, want %q", stored, got, want)
		}
	}
}
