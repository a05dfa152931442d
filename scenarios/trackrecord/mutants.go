package trackrecord

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

const cleanBuild = "(none)" // in the place of a bug's name: the build that has none

// mutantRow is one run: a build with a seeded bug, or the clean one, in one scenario.
type mutantRow struct {
	Bug      string `json:"bug"`
	Mistake  string `json:"mistake,omitempty"`
	Scenario string `json:"scenario"`
	regress.Finding

	Caught  bool    `json:"caught"` // for the clean build: it passed
	Seed    uint64  `json:"seed"`
	Seconds float64 `json:"seconds"` // from the first start of the cluster to the end of the scenario
	Bundle  string  `json:"bundle"`
}

// mutantRun is one call of the command.
type mutantRun struct {
	flags *runner.Options
	opts  program.Options
	bugs  []regress.SeededBug
	out   io.Writer
	began time.Time
	note  func(format string, a ...any)

	mu   sync.Mutex
	rows []mutantRow
}

// Mutants builds membershipd once for each seeded bug, and shows that the harness finds it. It also
// shows that the build without a bug passes the same scenarios.
func Mutants(ctx context.Context, f *runner.Options, all []regress.SeededBug, out io.Writer) error {
	if f.Procs < 1 || f.Procs > 64 {
		return fmt.Errorf("--procs is %d; it must be from 1 to 64", f.Procs)
	}
	m := &mutantRun{flags: f, out: out, began: time.Now(), note: f.Notes(out)}
	var err error
	if m.opts.Source, err = program.Source(); err != nil {
		return err
	}
	if f.Backend == backend.Auto {
		f.Backend, _ = runner.AutoBackend(ctx)
	}
	m.opts.GOOS = backend.Named(f.Backend).GOOS
	if m.bugs, err = m.applicableBugs(ctx, all); err != nil {
		return err
	}
	if len(m.bugs) == 0 && len(all) > 0 {
		return errors.New("none of the chosen bugs can be tried in this run")
	}
	return runner.WithLock(f.Out, func() error {
		err := runner.Parallel(ctx, f.Procs, append(cleanRuns(m.bugs), m.bugs...),
			func(job regress.SeededBug) error { return m.one(ctx, job) })
		return m.verdict(ctx, err)
	})
}

// cleanRuns asks for the build without a bug once in each scenario.
func cleanRuns(all []regress.SeededBug) []regress.SeededBug {
	var clean []regress.SeededBug
	for _, m := range all {
		if !slices.ContainsFunc(clean, func(c regress.SeededBug) bool { return c.Scenario == m.Scenario }) {
			clean = append(clean, regress.SeededBug{Name: cleanBuild, Scenario: m.Scenario, Signatures: m.Signatures})
		}
	}
	return clean
}

// one builds and runs one bug. An error means that the run showed nothing.
func (m *mutantRun) one(ctx context.Context, job regress.SeededBug) error {
	row := mutantRow{Bug: job.Name, Mistake: job.Mistake, Scenario: job.Scenario, Seed: m.flags.Seed}
	p, err := m.run(ctx, job, &row)
	if err != nil {
		err = fmt.Errorf("%s in %s: %w", job.Name, job.Scenario, err)
		m.log("no result: %s", strings.ReplaceAll(err.Error(), "\n", "; "))
		return err
	}
	row.Finding, row.Seconds = job.Signatures.Judge(p), p.Evidence.Seconds
	if without, is := workaroundMutant(job.Name); is {
		row.Finding = checkWorkaroundMutant(without, p)
	}
	row.Caught = row.Outcome == regress.Reproduced
	if job.Name == cleanBuild {
		row.Caught = row.Outcome == regress.Clean
	}
	m.mu.Lock()
	m.rows = append(m.rows, row)
	if m.flags.JSON {
		_ = json.NewEncoder(m.out).Encode(row) // only a display; the verdict comes with the exit code
	}
	m.mu.Unlock()
	m.log("%-26s %-17s %s", row.Bug, row.Scenario, row.words())
	return nil
}

func (m *mutantRun) log(format string, a ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.note(format, a...)
}

// mutantFolder is where a job's run writes to: several go on at a time, and a folder takes one.
func mutantFolder(job regress.SeededBug) string {
	if job.Name == cleanBuild {
		return strings.Trim(cleanBuild, "()") + "-" + job.Scenario
	}
	return job.Name
}

func (m *mutantRun) run(ctx context.Context, job regress.SeededBug, row *mutantRow) (reports.Proof, error) {
	dir := bundleFolder(m.flags.Out, mutantFolder(job), m.flags.Backend)
	row.Bundle = filepath.Join(dir, job.Scenario)
	// One scenario takes one cluster, whatever procs is: it tells the proof how many others were
	// beside it, which is what timing figures are held against.
	one := *m.flags
	one.SUT, one.Scenarios, one.Out = string(cluster.Membershipd), job.Scenario, dir
	run := func() error { return errors.New(runner.RunChild(ctx, one).Why) }
	if without, is := workaroundMutant(job.Name); is {
		run = func() error { return runWorkaroundMutant(ctx, one, without) }
	} else if job.Name != cleanBuild {
		sub, err := program.Mutant(ctx, job.Name, m.opts)
		if err != nil {
			return reports.Proof{}, err
		}
		one.SUT = sub.Path
	}
	if err := os.RemoveAll(row.Bundle); err != nil {
		return reports.Proof{}, fmt.Errorf("remove the earlier bundle: %w", err)
	}
	failure := run() // it fails if a claim fails, and the proof tells which
	p, err := bundle.ReadProof(row.Bundle)
	if err != nil || ctx.Err() != nil {
		return p, errors.Join(ctx.Err(), err, failure)
	}
	if p.Stalled() { // in its repeat too
		return p, errors.New(p.Why)
	}
	return p, nil
}

// words tells what one run showed.
func (r mutantRow) words() string {
	switch {
	case r.Bug == cleanBuild && r.Caught:
		return fmt.Sprintf("passes (%.0f s)", r.Seconds)
	case r.Bug == cleanBuild:
		return fmt.Sprintf("DOES NOT PASS (%.0f s): %s", r.Seconds, r.Reason)
	case r.Caught:
		return fmt.Sprintf("caught by %s (%s) in %.0f s: %s", r.Claim, r.Code, r.Seconds, r.Reason)
	}
	return fmt.Sprintf("NOT CAUGHT (%.0f s): %s %s", r.Seconds, r.Reason, strings.Join(r.Also, ", "))
}

func (m *mutantRun) verdict(ctx context.Context, failed error) error {
	slices.SortFunc(m.rows, func(a, b mutantRow) int { return strings.Compare(a.Bug+a.Scenario, b.Bug+b.Scenario) })
	if err := m.write(); err != nil {
		return err
	}
	var missed, dirty []string
	bugs := 0
	for _, r := range m.rows {
		switch {
		case r.Bug != cleanBuild:
			bugs++
			if !r.Caught {
				missed = append(missed, r.Bug)
			}
		case !r.Caught:
			dirty = append(dirty, r.Scenario)
		}
	}
	if !m.flags.JSON {
		_, _ = fmt.Fprintf(m.out,
			"\n%d of %d seeded bugs caught, the clean build passes %d of %d scenarios, in %v; table: %s\n",
			bugs-len(missed), bugs,
			len(m.rows)-bugs-len(dirty), len(m.rows)-bugs, time.Since(m.began).Round(time.Second),
			filepath.Join(m.flags.Out, trackMarkdown))
		if ctx.Err() == nil { // the score would count the mutants that never ran as missed
			_, _ = io.WriteString(m.out, workaroundScore(m.bugs, m.rows))
		}
	}
	switch {
	case ctx.Err() != nil:
		return reports.StatusInconclusive.Errorf("interrupted; what was seen is in the table")
	case len(missed)+len(dirty) > 0:
		return reports.StatusFail.Errorf("not caught: %s; the clean build does not pass: %s", orNone(missed), orNone(dirty))
	case failed != nil:
		return reports.StatusInconclusive.Errorf("%w", failed)
	}
	return nil
}

// write adds the bugs to the track record. The clean build in the same scenario is the control of each.
func (m *mutantRun) write() error {
	table, err := readTrack(m.flags.Out)
	if err != nil {
		return err
	}
	for _, r := range m.rows {
		if r.Bug == cleanBuild {
			continue
		}
		row := trackRow{Bug: r.Bug, Title: r.Mistake, Source: "scenario " + r.Scenario, Version: seededBuild,
			Backend: m.flags.Backend, Ran: true, Runs: 1, Finding: r.Finding, Seed: r.Seed, Date: m.began, Seconds: r.Seconds}
		if r.Caught {
			row.Shown = 1
		}
		for _, c := range m.rows {
			if c.Bug == cleanBuild && c.Scenario == r.Scenario {
				row.Controls = []trackControl{{Version: string(cluster.Membershipd), Finding: c.Finding, Seed: c.Seed,
					Date: m.began, Seconds: c.Seconds}}
			}
		}
		table.merge([]trackRow{row})
	}
	return errors.Join(table.write(m.flags.Out), writeMutants(m.flags.Out, m.rows))
}
