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
	rec, err := readRecord()
	if *recordAgain {
		rec, err = measure(t), nil
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range works {
		for _, l := range w.limits().Limits {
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

// measure runs the scenario with an empty record. Each work then gets all its passes, and the times before are
// those of nats-server.
func measure(t *testing.T) record {
	build, noBuild := program.Resolve(t.Context(), string(cluster.Membershipd), program.Options{})
	plain, noPlain := program.Server(t.Context(), program.LatestServer, program.Options{})
	disks, noDisks := program.PowerFS(t.Context(), program.Options{})
	if err := errors.Join(noBuild, noPlain, noDisks); err != nil {
		t.Fatal(err)
	}
	b := process.New(process.Options{PowerFS: disks})
	p, _, err := engine.Execute(t.Context(), scenario(func() (record, error) { return record{}, nil }), engine.Settings{
		Backend: b, Build: build, NATSServer: plain, RunID: "record", OutDir: t.TempDir(), Source: root})
	if err := errors.Join(err, b.Close()); err != nil || p.Status == reports.StatusInconclusive {
		t.Fatal(err, p.Why)
	}
	rec := record{}
	for _, w := range works {
		rec[w.name] = figures{}
		i := slices.IndexFunc(p.Claims, func(c reports.ClaimResult) bool { return c.Claim.ID == w.name })
		for _, row := range w.limits().Rows(p.Claims[i].Result) {
			if slices.Contains(times, row.Figure) {
				row.Now /= row.Before
			}
			rec[w.name][row.Figure] = math.Round(row.Now*100) / 100
		}
	}
	return rec
}

func TestRecordedTimesFollowTheMachine(t *testing.T) {
	rec := record{"a": {syncs: 3, processor: 1.5, latency: 0.1}}
	got := rec.expected("a", figures{syncs: 9, processor: 100, latency: 400}, figures{syncs: 0.5, processor: 7})
	if want := (figures{syncs: 3.5, processor: 150, latency: 400}); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
