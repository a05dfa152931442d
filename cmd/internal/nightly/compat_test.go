package nightly_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
)

func TestStoredNightsOpen(t *testing.T) {
	n, err := nightly.ReadNights("testdata/f3fc52bb/nights.json")
	if err != nil || len(n.Nights) != 1 || n.Nights[0].Seed != 7 || len(n.Nights[0].Outcomes) != 1 {
		t.Fatalf("%+v, %v", n, err)
	}
	if o := n.Nights[0].Outcomes[0]; o.Build != "membershipd" || o.Scenario != "foreign-data" || o.Started.IsZero() ||
		o.Status != reports.StatusPass || !strings.HasPrefix(o.Figures, "0 of 1,123 ") {
		t.Errorf("%#v", o)
	}
}

func TestStoredNightsKeepTheirBaseline(t *testing.T) {
	n, err := nightly.ReadNights("testdata/cb3bef2b/nights.json")
	if err != nil || len(n.Nights) != 1 || len(n.Nights[0].Outcomes) != 1 {
		t.Fatalf("%+v, %v", n, err)
	}
	if n.Admitted != "membershipd@22567a43e601" || n.Nights[0].Outcomes[0].Status != reports.StatusPass {
		t.Errorf("%+v", n)
	}
}
