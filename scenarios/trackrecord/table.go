package trackrecord

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/base/durable"
)

// The files of the track record.
const (
	trackMarkdown = "track-record.md"
	trackJSON     = "track-record.json"
	trackFormat   = "unibus-track-record/1"
)

// seededBuild is in the place of a release, in the row of a seeded bug.
const seededBuild = "membershipd with the bug"

// bundleFolder keeps the bundle of a simulated run beside that of a real one.
func bundleFolder(out, name, backend string) string {
	if runner.Simulated(backend) {
		name += "-simulated"
	}
	return filepath.Join(out, name)
}

// trackTable is the content of the file of the track record.
type trackTable struct {
	Format string     `json:"format"`
	Rows   []trackRow `json:"rows"`
}

// trackRow is one bug on one release that has it.
type trackRow struct {
	Bug     string `json:"bug"`
	Title   string `json:"title"`
	Source  string `json:"source"`
	Version string `json:"version"`
	Backend string `json:"backend,omitempty"` // where it ran; "" in older tables means containers
	Note    string `json:"note,omitempty"`
	Ran     bool   `json:"ran"`   // false: only controls were run
	Runs    int    `json:"runs"`  // on this release
	Shown   int    `json:"shown"` // in how many of them
	regress.Finding

	Seed     uint64         `json:"seed"` // of the run that the row describes
	Date     time.Time      `json:"date"`
	Seconds  float64        `json:"seconds"`
	Controls []trackControl `json:"controls,omitempty"`
}

// trackControl is the same scenario on a release that must be clean.
type trackControl struct {
	Version string `json:"version"`
	Runs    int    `json:"runs,omitempty"`
	Alike   int    `json:"alike,omitempty"` // how many of them had the outcome
	regress.Finding

	Seed    uint64    `json:"seed"` // of the run that the control describes
	Date    time.Time `json:"date"`
	Seconds float64   `json:"seconds"`

	rank int // of that run
}

// bestToWorst are the outcomes of a control.
var bestToWorst = []regress.Outcome{regress.Clean, regress.SafeDegraded, regress.NotReproduced, regress.Reproduced}

// add counts a run. The control describes the first run with the worst outcome. An inconclusive run
// shows nothing, so any other replaces it.
func (c *trackControl) add(f regress.Finding, seed uint64, p reports.Proof) {
	rank := slices.Index(bestToWorst, f.Outcome)
	if f.Outcome == regress.NotReproduced && p.Status == reports.StatusInconclusive {
		rank = -1
	}
	if c.Runs++; c.Runs == 1 || rank > c.rank {
		c.Finding, c.Seed, c.Date, c.Seconds = f, seed, p.Evidence.Started, p.Evidence.Seconds
		c.rank, c.Alike = rank, 0
	}
	if rank == c.rank {
		c.Alike++
	}
}

// command returns the command that repeats the run.
func (r trackRow) command() string {
	c := fmt.Sprintf("chaos track-record --bug %s --version %s --seed %d", r.Bug, r.Version, r.Seed)
	if r.Version == seededBuild {
		c = fmt.Sprintf("chaos mutants --mutant %s --seed %d", r.Bug, r.Seed)
	}
	if r.Backend != "" {
		c += " --backend " + r.Backend
	}
	return c
}

func (r trackRow) simulated() bool { return runner.Simulated(r.Backend) }

// readTrack reads the table. A missing file is an empty table.
func readTrack(dir string) (trackTable, error) {
	t := trackTable{Format: trackFormat}
	b, err := os.ReadFile(filepath.Join(dir, trackJSON))
	if errors.Is(err, fs.ErrNotExist) {
		return t, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &t)
	}
	if err == nil && t.Format != trackFormat {
		err = fmt.Errorf("its format is %q, not %q", t.Format, trackFormat)
	}
	if err == nil {
		err = t.readShowing(b)
	}
	if err != nil {
		return t, fmt.Errorf("read the earlier table: %w", err)
	}
	return t, nil
}

// merge replaces the rows of the same bug and release, apart for simulated and for real clusters. If
// only the bug or only the controls were run, it keeps the other half of the row.
func (t *trackTable) merge(rows []trackRow) {
	for _, r := range rows {
		i := slices.IndexFunc(t.Rows, func(o trackRow) bool {
			return o.Bug == r.Bug && o.Version == r.Version && o.simulated() == r.simulated()
		})
		switch {
		case i < 0:
			t.Rows = append(t.Rows, r)
			continue
		case !r.Ran:
			was := t.Rows[i]
			was.Controls = mergeControls(was.Controls, r.Controls)
			t.Rows[i] = was
			continue
		}
		r.Controls = mergeControls(t.Rows[i].Controls, r.Controls)
		t.Rows[i] = r
	}
	sortRows(t.Rows)
}

// sortRows puts rows in the order of the list of bugs.
func sortRows(rows []trackRow) {
	order := map[string]int{}
	for i, b := range regress.PublishedBugs() {
		order[b.ID] = i
	}
	experiments := len(order) // they follow the other published bugs, in the order of their names
	for i, b := range regress.SeededBugs() {
		order[b.Name] = experiments + 1 + i
	}
	place := func(r trackRow) int {
		if i, ok := order[r.Bug]; ok {
			return i
		}
		return experiments
	}
	slices.SortStableFunc(rows, func(a, b trackRow) int { return cmp.Or(place(a)-place(b), cmp.Compare(a.Bug, b.Bug)) })
}

func mergeControls(old, now []trackControl) []trackControl {
	out := slices.Clone(old)
	for _, c := range now {
		if i := slices.IndexFunc(out, func(o trackControl) bool { return o.Version == c.Version }); i >= 0 {
			out[i] = c
		} else {
			out = append(out, c)
		}
	}
	return out
}

// write puts both files in place, each in one step.
func (t trackTable) write(dir string) error {
	b, err := json.MarshalIndent(t, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the table: %w", err)
	}
	return errors.Join(durable.ReplaceShared(filepath.Join(dir, trackJSON), append(b, '\n')),
		durable.ReplaceShared(filepath.Join(dir, trackMarkdown), []byte(t.document())))
}

func (t trackTable) document() string {
	var b strings.Builder
	b.WriteString("# Track record\n\nPublished bugs of nats-server and seeded bugs of membershipd, on three nodes. " +
		"Written by `chaos track-record` and `chaos mutants`.\n\n")
	b.WriteString(t.markdown())
	b.WriteString(t.agreement())
	return b.String()
}

// agreement compares simulated with real clusters: what the runs of a bug showed on each release.
// Without simulated runs it is empty.
func (t trackTable) agreement() string {
	const real, simulated = 0, 1
	type key struct{ bug, version string }
	var keys []key
	seen := map[key]*[2]string{}
	add := func(r trackRow, version, words string) {
		k := key{r.Bug, version}
		if seen[k] == nil {
			seen[k] = &[2]string{"-", "-"}
			keys = append(keys, k)
		}
		where := real
		if r.simulated() {
			where = simulated
		}
		seen[k][where] = words
	}
	for _, r := range t.Rows {
		if r.Ran {
			add(r, r.Version, fmt.Sprintf("%s (%d of %d runs)", r.Outcome, r.Shown, r.Runs))
		}
		for _, c := range r.Controls {
			add(r, c.Version, string(c.Outcome))
		}
	}
	if !slices.ContainsFunc(t.Rows, trackRow.simulated) {
		return ""
	}
	var b strings.Builder
	b.WriteString("\n## Simulated and real clusters\n\n| bug | release | real | simulated |\n|---|---|---|---|\n")
	for _, k := range keys {
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", cell(k.bug), cell(k.version), seen[k][real], seen[k][simulated])
	}
	return b.String()
}

// markdown is the table alone.
func (t trackTable) markdown() string {
	var b strings.Builder
	b.WriteString("| bug | release | command | verdict | claim | counts | witness | controls | last run |\n" +
		"|---|---|---|---|---|---|---|---|---|\n")
	for _, r := range t.Rows {
		fmt.Fprintf(&b, "| %s: %s (%s) | %s | `%s` | %s | %s | %s | %s | %s | %s |\n", cell(r.Bug), cell(r.Title),
			cell(r.Source), r.Version, r.command(), cell(r.verdict()), cell(r.claim()),
			cell(figureWords(r.Figures)), cell(r.Witness), cell(controlWords(r.Controls)), lastRun(r.Date, r.Seed, r.Seconds))
	}
	return b.String()
}

// verdict says how often the bug was reproduced, or why it was not.
func (r trackRow) verdict() string {
	switch {
	case !r.Ran:
		return "not run"
	case r.Outcome == regress.Reproduced:
		return fmt.Sprintf("**%s** (%d of %d runs)%s", r.Outcome, r.Shown, r.Runs, noted(r.Note))
	}
	return fmt.Sprintf("not reproduced (0 of %d runs): %s%s", r.Runs, r.Reason, noted(r.Note))
}

func noted(note string) string {
	if note == "" {
		return ""
	}
	return "; " + note
}

func (r trackRow) claim() string {
	if r.Code == "" {
		return "-"
	}
	return fmt.Sprintf("%s (%s): %s", r.Claim, r.Code, r.Reason)
}

func controlWords(cs []trackControl) string {
	var ws []string
	for _, c := range cs {
		w := fmt.Sprintf("%s: %s (%.0f s)", c.Version, c.Outcome, c.Seconds)
		if c.Runs > 1 {
			w = fmt.Sprintf("%s: %s in %d of %d runs", c.Version, c.Outcome, c.Alike, c.Runs)
		}
		if c.Outcome != regress.Clean {
			w += ": " + c.Reason
		}
		ws = append(ws, w)
	}
	if len(ws) == 0 {
		return "none"
	}
	return strings.Join(ws, "; ")
}

func lastRun(at time.Time, seed uint64, seconds float64) string {
	if at.IsZero() {
		return "-"
	}
	return fmt.Sprintf("%s, seed %d, %.0f s", at.UTC().Format(time.DateOnly), seed, seconds)
}

// cell keeps a text within one cell.
func cell(s string) string {
	return strings.NewReplacer("|", "\\|", "\n", " ").Replace(s)
}

func orNone(names []string) string { return cmp.Or(strings.Join(names, ", "), "none") }
