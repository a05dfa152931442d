package runner

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
)

func TestFoundingFamiliesRunAndReportFirst(t *testing.T) {
	list := []engine.Scenario{{Name: "long", Family: "acl", Seconds: 900}, {Name: "kill", Family: "node-kill", Seconds: 1},
		{Name: "cold", Family: "cold-start", Seconds: 2}, {Name: "short", Family: "acl", Seconds: 3}}
	sortByStart(list)
	var out strings.Builder
	d := newDisplay(&out, false, time.Now(), list)
	d.printFounding = func() { out.WriteString("the families") }
	for _, s := range list {
		status := reports.StatusPass
		if s.Name == "cold" {
			status = reports.StatusFail
		}
		d.show(engine.Progress{Scenario: s.Name, Done: string(status)})
	}
	var got []string
	for line := range strings.Lines(strings.ReplaceAll(out.String(), "\n         ", " ")) {
		got = append(got, strings.Join(strings.Fields(line)[1:], " "))
	}
	want := "kill PASS|cold FAIL|families|the core scenarios have finished; 2 scenarios to go|long PASS|short PASS"
	if strings.Join(got, "|") != want {
		t.Errorf("got\n%s\nwant %s", &out, want)
	}
}

func TestEarlySummaryShowsAStalledAttemptUntilItsRerunEnds(t *testing.T) {
	sc := engine.Scenario{Name: "stalls", Family: "node-kill", Mode: engine.Mode{NoCluster: true},
		Steps:  func(*engine.Plan) []engine.Step { return nil },
		Claims: func(*engine.Run) []reports.Claim { return nil }}
	set := enginetest.Settings(t, &enginetest.Backend{T: t})
	s := &session{list: []engine.Scenario{sc}}
	s.cfg.OutDir = set.OutDir
	wantOnly := func(want reports.Proof) {
		t.Helper()
		if got := s.proofsSoFar(); len(got) != 1 || got[0].EvidenceDigest != want.EvidenceDigest {
			t.Errorf("got %+v, want only the proof of %s", got, want.EvidenceDigest)
		}
	}

	first, dir, err := engine.Execute(t.Context(), sc, set)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(dir, dir+outdir.StalledSuffix); err != nil {
		t.Fatal(err)
	}
	wantOnly(first)

	set.Repeats = first.EvidenceDigest
	rerun, _, err := engine.Execute(t.Context(), sc, set)
	if err != nil {
		t.Fatal(err)
	}
	wantOnly(rerun)
}

func TestFoundingScenariosNeedOnlyTheBuildUnderTest(t *testing.T) {
	for _, s := range scenarios.All() {
		if label.IsCore(s) && (s.Mode.NegativeControl || s.Cluster.PowerFS || s.Mode.FromPreviousBuild) {
			t.Errorf("%s needs a program that a run of the founding families does not build", s.Name)
		}
	}
}
