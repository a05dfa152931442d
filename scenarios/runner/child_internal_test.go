package runner

import (
	"testing"

	"github.com/unibus/unibus/reports"
)

func TestRoundTakesTheWorstProof(t *testing.T) {
	for _, tc := range []struct {
		name, stdout string
		code         int
		want         reports.Status
	}{
		{"all pass", `{"proofs":[{"status":"pass","ops":3},{"status":"pass","ops":4}]}`, 0, reports.StatusPass},
		{"one fails", "{\"scenario\":\"x\"}\n" + `{"proofs":[{"status":"fail","why":"lost"},{"status":"inconclusive"}]}`, 1,
			reports.StatusFail},
		{"one says nothing", `{"proofs":[{"status":"inconclusive","why":"too few"},{"status":"pass"}]}`, 3,
			reports.StatusInconclusive},
		{"nothing was written", "", 3, reports.StatusInconclusive},
		{"no proofs", `{"proofs":[]}`, 0, reports.StatusInconclusive},
		{"good proofs, bad exit", `{"proofs":[{"status":"pass"}]}`, 3, reports.StatusInconclusive},
	} {
		r := Round{Code: tc.code}
		r.read([]byte(tc.stdout), "chaos: something")
		if r.Status != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, r.Status, tc.want)
		}
	}
}

func TestPassedRoundSaysWhatWasNotExamined(t *testing.T) {
	var r Round
	r.read([]byte(`{"proofs":[{"status":"pass","not_examined":["The mirror M."]},{"status":"pass"}]}`), "")
	if r.Status != reports.StatusPass || r.Why != "Not checked: The mirror M." {
		t.Errorf("got %+v", r)
	}
}
