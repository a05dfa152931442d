//go:build long

package bench

import (
	"testing"
)

func TestRun(t *testing.T) {
	o := options(t)
	rows, err := Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	if len(rows) != len(Names()) {
		t.Errorf("got %d rows, want one for each of %d loads", len(rows), len(Names()))
	}
	for _, r := range rows {
		if r.Membershipd.Median <= 0 || r.NATSServer.Median <= 0 || r.Ratio.Estimate <= 0 {
			t.Errorf("got %+v, want rates above zero", r)
		}
	}
	o.Only = []string{"request-reply", "unknown"}
	if _, err := Run(t.Context(), o); err == nil {
		t.Error("an unknown load was accepted")
	}
}

func TestRecording(t *testing.T) {
	rows, err := Recording(t.Context(), options(t))
	if err != nil || len(rows) == 0 {
		t.Fatalf("%d rows: %v", len(rows), err)
	}
	for _, r := range rows {
		if r.Recorded.Median <= 0 || r.Direct.Median <= 0 {
			t.Errorf("got %+v, want rates above zero", r)
		}
	}
}
