package trackrecord

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/regress"
)

func shownRow(bug, version string) trackRow {
	return trackRow{Bug: bug, Title: "a title with a | in it", Source: "somewhere", Version: version, Ran: true, Runs: 2,
		Shown: 1, Seed: 7, Seconds: 30,
		Date: time.Date(2024, 5, 1, 10, 0, 0, 0, time.UTC),
		Finding: regress.Finding{Outcome: regress.Reproduced, Claim: "stream-known", Code: "stream-gone",
			Reason: "It is gone.", Witness: "n1 says so",
			Figures: []check.Figure{{Name: "acked_missing", Value: 3}, {Name: "reset"}}},
		Controls: []trackControl{{Version: "v9.9.9", Finding: regress.Finding{Outcome: regress.Clean}, Seconds: 20}}}
}

func hiddenRow(bug, version string) trackRow {
	return trackRow{Bug: bug, Version: version, Ran: true, Runs: 3, Seed: 7,
		Finding: regress.Finding{Outcome: regress.NotReproduced, Reason: "All claims hold."}}
}

// TestTrackTableSaysWhatWasSeen: counts, witness and controls stand in the row, and a bug that did
// not show is written down as that.
func TestTrackTableSaysWhatWasSeen(t *testing.T) {
	out := trackTable{Rows: []trackRow{shownRow("6888", "v2.10.22"), hiddenRow("5644", "v2.10.17")}}.document()
	for _, want := range []string{
		"`chaos track-record --bug 6888 --version v2.10.22 --seed 7`", "**reproduced** (1 of 2 runs)",
		"stream-known (stream-gone): It is gone.", "acked missing 3 |", "n1 says so",
		"v9.9.9: clean (20 s)", "2024-05-01, seed 7, 30 s", `a title with a \| in it`,
		"not reproduced (0 of 3 runs): All claims hold.",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the document does not say %q:\n%s", want, out)
		}
	}
	if strings.Contains(out, "reset 0") {
		t.Error("a count of zero is in the way")
	}
}

// TestTrackTableKeepsWhatWasNotRun: rows of other bugs, and the half of a row that was not run this
// time, stay.
func TestTrackTableKeepsWhatWasNotRun(t *testing.T) {
	dir := t.TempDir()
	var table trackTable
	table.Format = trackFormat
	table.merge([]trackRow{shownRow("6888", "v2.10.22"), shownRow("4320", "v2.9.20")})
	if err := table.write(dir); err != nil {
		t.Fatal(err)
	}
	again, err := readTrack(dir)
	if err != nil || len(again.Rows) != 2 {
		t.Fatalf("%+v, %v", again, err)
	}
	onlyControl := trackRow{Bug: "6888", Version: "v2.10.22",
		Controls: []trackControl{{Version: "v9.9.9", Finding: regress.Finding{Outcome: regress.SafeDegraded,
			Reason: "It waits."}}}}
	again.merge([]trackRow{onlyControl, hiddenRow("4320", "v2.9.20")})
	if len(again.Rows) != 2 || again.Rows[0].Shown != 1 || again.Rows[0].Controls[0].Outcome != regress.SafeDegraded ||
		len(again.Rows[0].Controls) != 1 {
		t.Errorf("row of 6888: %+v", again.Rows[0])
	}
	if again.Rows[1].Outcome != regress.NotReproduced || len(again.Rows[1].Controls) != 1 {
		t.Errorf("row of 4320: %+v", again.Rows[1])
	}
	if err := os.WriteFile(filepath.Join(dir, trackJSON), []byte(`{"format":"another"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readTrack(dir); err == nil {
		t.Error("a table of another format was read")
	}
}

// TestSimulatedRowsStandBesideRealOnes: a simulated run replaces no real one, and the table compares
// them.
func TestSimulatedRowsStandBesideRealOnes(t *testing.T) {
	const heading = "Simulated and real clusters"
	table := trackTable{Rows: []trackRow{shownRow("6888", "v2.10.22"), shownRow("4320", "v2.9.20")}}
	if strings.Contains(table.document(), heading) {
		t.Error("the document compares with simulated runs, and there are none")
	}
	simulated := hiddenRow("6888", "v2.10.22")
	simulated.Backend = "simulation"
	simulated.Controls = []trackControl{{Version: "v9.9.9", Finding: regress.Finding{Outcome: regress.SafeDegraded}}}
	table.merge([]trackRow{simulated})
	out := table.document()
	for _, want := range []string{
		"| 6888 | v2.10.22 | reproduced (1 of 2 runs) | not reproduced (0 of 3 runs) |",
		"| 6888 | v9.9.9 | clean | safe but degraded |", "| 4320 | v2.9.20 | reproduced (1 of 2 runs) | - |",
		"--seed 7 --backend simulation`",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the document does not say %q:\n%s", want, out)
		}
	}
}

func TestTrackVerdict(t *testing.T) {
	dirty := shownRow("6888", "v2.10.22")
	dirty.Controls[0].Outcome = regress.Reproduced
	silent := shownRow("6888", "v2.10.22")
	silent.Controls[0].Outcome = regress.NotReproduced
	safe := shownRow("6888", "v2.10.22")
	safe.Controls[0].Outcome = regress.SafeDegraded
	for name, tc := range map[string]struct {
		rows []trackRow
		want reports.Status // pass for no error
	}{
		"shown, and clean":             {[]trackRow{shownRow("6888", "v2.10.22")}, reports.StatusPass},
		"shown, and safe":              {[]trackRow{safe}, reports.StatusPass},
		"not shown":                    {[]trackRow{hiddenRow("6888", "v2.10.22")}, reports.StatusInconclusive},
		"an inconclusive control":      {[]trackRow{silent}, reports.StatusInconclusive},
		"a control is not clean":       {[]trackRow{dirty}, reports.StatusFail},
		"that outranks what is hidden": {[]trackRow{hiddenRow("5644", "v2.10.17"), dirty}, reports.StatusFail},
	} {
		got := reports.StatusPass
		var e *reports.StatusError
		if errors.As(trackVerdict(tc.rows), &e) {
			got = e.Status
		}
		if got != tc.want {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

// TestTrackRunsLongestFirst: workers end together only if the long bugs do not come last; none gets
// lost on the way.
func TestTrackRunsLongestFirst(t *testing.T) {
	all := regress.PublishedBugs()
	out := longestFirst(all)
	runs := func(b regress.PublishedBug) int {
		n := len(b.Affected) + len(b.Fixed)
		if b.Control != nil {
			n += len(b.Affected)
		}
		return n * b.Scenario.Seconds
	}
	seen := map[string]bool{}
	for i, b := range out {
		seen[b.ID] = true
		if i > 0 && runs(b) > runs(out[i-1]) {
			t.Errorf("%s (%d s) comes after %s (%d s)", b.ID, runs(b), out[i-1].ID, runs(out[i-1]))
		}
	}
	if len(seen) != len(all) || len(out) != len(all) {
		t.Errorf("%d bugs of %d", len(seen), len(all))
	}
}

// TestTrackBookOfManyWriters: rows that come at the same time are all in the table, in the order of
// the list, and so is the file.
func TestTrackBookOfManyWriters(t *testing.T) {
	var words strings.Builder
	book := &trackBook{out: t.TempDir(), w: &words, table: trackTable{Format: trackFormat}}
	var wg sync.WaitGroup
	for _, b := range regress.PublishedBugs() {
		wg.Go(func() {
			book.log(b.ID)
			if err := book.add([]trackRow{shownRow(b.ID, b.Affected[0])}); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	table, err := readTrack(book.out)
	if err != nil || len(table.Rows) != len(regress.PublishedBugs()) || len(book.seen) != len(table.Rows) {
		t.Fatalf("%d rows in the file, %d seen: %v", len(table.Rows), len(book.seen), err)
	}
	for i, b := range regress.PublishedBugs() {
		if table.Rows[i].Bug != b.ID || !strings.Contains(words.String(), b.ID+"\n") {
			t.Errorf("row %d is %s, want %s", i, table.Rows[i].Bug, b.ID)
		}
	}
}

func TestRepeatedControl(t *testing.T) {
	type run struct {
		outcome regress.Outcome
		status  reports.Status
	}
	clean, bug := run{regress.Clean, reports.StatusPass}, run{regress.Reproduced, reports.StatusFail}
	other, void := run{regress.NotReproduced, reports.StatusFail}, run{regress.NotReproduced, reports.StatusInconclusive}
	for _, tc := range []struct {
		runs   []run
		want   string
		seed   uint64
		passes bool
	}{
		{[]run{clean, bug, other, bug, clean}, "v9: reproduced in 2 of 5 runs: why", 1, false},
		{[]run{void, clean, other}, "v9: not reproduced in 1 of 3 runs: why", 2, false},
		{[]run{void, clean, void, clean}, "v9: clean in 2 of 4 runs", 1, true},
		{[]run{void, void}, "v9: not reproduced in 2 of 2 runs: why", 0, false},
	} {
		c := trackControl{Version: "v9"}
		for seed, r := range tc.runs {
			c.add(regress.Finding{Outcome: r.outcome, Reason: "why"}, uint64(seed), reports.Proof{Status: r.status})
		}
		controls := []trackControl{c}
		if got := controlWords(controls); got != tc.want || c.Seed != tc.seed {
			t.Errorf("%q with seed %d, want %q with seed %d", got, c.Seed, tc.want, tc.seed)
		}
		if err := trackVerdict([]trackRow{{Controls: controls}}); (err == nil) != tc.passes {
			t.Errorf("%s: the verdict is %v", tc.want, err)
		}
	}
}
