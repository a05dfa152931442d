package trackrecord

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/runner"
)

// TestMutantsShareNoFolder: runs that go on at a time write to folders of their own.
func TestMutantsShareNoFolder(t *testing.T) {
	all := regress.SeededBugs()
	seen := map[string]string{}
	for _, job := range append(cleanRuns(all), all...) {
		dir := mutantFolder(job)
		if other, ok := seen[dir]; ok {
			t.Errorf("%s in %s writes to %s, and so does %s", job.Name, job.Scenario, dir, other)
		}
		seen[dir] = job.Name + " in " + job.Scenario
	}
	if clean := len(cleanRuns(all)); clean < 5 || len(seen) != clean+len(all) {
		t.Errorf("%d folders for %d clean runs and %d bugs", len(seen), clean, len(all))
	}
}

func TestMutantsJoinTheTrackRecord(t *testing.T) {
	out := t.TempDir()
	for backend, outcome := range map[string]regress.Outcome{"docker": regress.Reproduced, "simulation": regress.Clean} {
		m := mutantRun{flags: &runner.Options{Out: out, Backend: backend}, rows: []mutantRow{
			{Bug: "cas-ignored", Scenario: "a", Finding: regress.Finding{Outcome: outcome}, Caught: outcome != regress.Clean},
			{Bug: cleanBuild, Scenario: "a", Finding: regress.Finding{Outcome: regress.Clean}},
			{Bug: cleanBuild, Scenario: "b", Finding: regress.Finding{Outcome: regress.NotReproduced}},
		}}
		if err := m.write(); err != nil {
			t.Fatal(err)
		}
	}
	const want = "| cas-ignored | membershipd with the bug | reproduced (1 of 1 runs) | clean (0 of 1 runs) |\n" +
		"| cas-ignored | membershipd | clean | clean |\n"
	if table, err := readTrack(out); err != nil || !strings.HasSuffix(table.agreement(), want) {
		t.Errorf("got %s (%v), want\n%s", table.agreement(), err, want)
	}
}
