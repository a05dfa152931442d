package cost

import (
	"encoding/json"
	"errors"
	"flag"
	"maps"
	"math"
	"os"
	"slices"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

const root = "../../../.."

var recordAgain = flag.Bool("record", false, "measure this source, and write recorded.json")

func TestRecordHasEveryFigure(t *testing.T) {
	r := planned(t)
	noteUnrecordedFigures(r)
	rec, err := readRecord()
	if *recordAgain {
		rec, err = measure(t), nil
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range works {
		limits := withoutMissing(r, w.limits()).Limits
		if len(limits) < len(rec[w.name]) {
			t.Errorf("of %s only %v is judged, but the record has %v", w.name, limits, rec[w.name])
		}
		for _, l := range limits {
			if _, ok := rec[w.name][l.Figure]; !ok {
				t.Fatalf("%s lacks %s: run 'make record-cost' on Linux with FUSE", w.name, l.Figure)
			}
		}
	}
	if *recordAgain {
		text, err := json.MarshalIndent(rec, "", "  ")
		if err := errors.Join(err, os.WriteFile("recorded.json", append(text, '\n'), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

// measure runs the scenario with an empty record. Each work then gets all its passes.
func measure(t *testing.T) recordedCosts {
	build, noBuild := program.Resolve(t.Context(), string(cluster.Membershipd), program.Options{})
	disks, noDisks := program.PowerFS(t.Context(), program.Options{})
	if err := errors.Join(noBuild, noDisks); err != nil {
		t.Fatal(err)
	}
	b := process.New(process.Options{PowerFS: disks})
	p, _, err := engine.Execute(t.Context(), scenario(func() (recordedCosts, error) { return recordedCosts{}, nil }),
		engine.Settings{Backend: b, Build: build, RunID: "record", OutDir: t.TempDir(), Source: root})
	if err := errors.Join(err, b.Close()); err != nil || p.Status == reports.StatusInconclusive {
		t.Fatal(err, p.Why)
	}
	rec := recordedCosts{}
	for _, w := range works {
		i := slices.IndexFunc(p.Claims, func(c reports.ClaimResult) bool { return c.Claim.ID == w.name })
		if i < 0 {
			continue
		}
		rec[w.name] = figures{}
		for _, row := range w.limits().Rows(p.Claims[i].Result) {
			rec[w.name][row.Figure] = math.Round(row.Now*100) / 100
		}
	}
	return rec
}

func TestTheRecordAllowsForASlowMachine(t *testing.T) {
	got := recordedCosts{"a": {syncs: 3}}.expected("a", figures{syncs: 2}, 0.25)
	if want := (figures{syncs: 3.5}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
