// Package trackrecord shows what the harness finds: published bugs of nats-server, and bugs that
// were seeded in membershipd. Package regress has their scenarios.
package trackrecord

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// Options of [Run].
type Options struct {
	runner.Options // seed, clusters at once, backend and folder

	Bugs    string // comma separated; "" for all
	Release string // run only this release of nats-server, bad or clean; "" for all
	Repeat  int    // runs on each release; 0 means until the bug shows, as often as its entry says
}

// trackBook collects the rows of all workers.
type trackBook struct {
	mu    sync.Mutex
	out   string // absolute
	w     io.Writer
	table trackTable
	seen  []trackRow
}

// add adds rows, and writes the table at once: an interrupt loses no result.
func (b *trackBook) add(rows []trackRow) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.seen = append(b.seen, rows...)
	b.table.merge(rows)
	return b.table.write(b.out)
}

func (b *trackBook) log(line string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, _ = fmt.Fprintln(b.w, line)
}

// Write implements io.Writer for the notes of sessions.
func (b *trackBook) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.w.Write(p)
}

// tracker is one worker: it runs one cluster at a time.
type tracker struct {
	f        *Options
	book     *trackBook
	releases runner.Releases
}

// Run reproduces published bugs of nats-server, and shows that the fixed releases are clean. It
// writes the table after every bug, and keeps the rows of bugs that it does not run.
func Run(ctx context.Context, f *Options, w io.Writer) error {
	return regress.WithAll(func(all []regress.PublishedBug) error { return runSelected(ctx, f, w, all) })
}

func runSelected(ctx context.Context, f *Options, w io.Writer, all []regress.PublishedBug) error {
	bugs, err := regress.SelectPublished(all, f.Bugs)
	if err != nil {
		return err
	}
	if f.Repeat < 0 || f.Procs < 1 {
		return fmt.Errorf("--repeat is %d and --procs %d; they must not be negative, and --procs not 0",
			f.Repeat, f.Procs)
	}
	out, err := filepath.Abs(f.Out)
	if err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	if program.Available() != nil {
		bugs = withoutDaemon(bugs, w)
	}
	return runner.WithLock(out, func() error { return trackInto(ctx, f, &trackBook{out: out, w: w}, bugs) })
}

// withoutDaemon leaves out runs of membershipd, which is built from the source tree.
func withoutDaemon(bugs []regress.PublishedBug, w io.Writer) []regress.PublishedBug {
	bugs = slices.Clone(bugs)
	for i, b := range bugs {
		bugs[i].Fixed = slices.DeleteFunc(slices.Clone(b.Fixed), func(v string) bool {
			if v != string(cluster.Membershipd) {
				return false
			}
			_, _ = fmt.Fprintf(w, "%s is not run on membershipd: that needs a clone of the project\n", b.ID)
			return true
		})
	}
	return bugs
}

// trackInto runs the bugs and adds the results to the table in the book's folder.
func trackInto(ctx context.Context, f *Options, book *trackBook, bugs []regress.PublishedBug) (err error) {
	began := time.Now()
	if book.table, err = readTrack(book.out); err != nil {
		return err
	}
	if err := trackAll(ctx, f, book, longestFirst(bugs)); err != nil {
		return err
	}
	if len(book.seen) == 0 {
		return fmt.Errorf("none of the chosen bugs has an entry for version %q", f.Release)
	}
	sortRows(book.seen)
	_, _ = fmt.Fprintf(book.w, "\n%s\n%d entries in %v; table: %s\n", trackTable{Rows: book.seen}.markdown(),
		len(book.seen), time.Since(began).Round(time.Second), filepath.Join(f.Out, trackMarkdown))
	return trackVerdict(book.seen)
}

// trackAll runs the bugs on --procs workers. The first error ends all of them.
func trackAll(ctx context.Context, f *Options, book *trackBook, bugs []regress.PublishedBug) error {
	todo := make(chan regress.PublishedBug, len(bugs))
	for _, b := range bugs {
		todo <- b
	}
	close(todo)
	workers, ctx := errgroup.WithContext(ctx)
	for range min(f.Procs, len(bugs)) {
		t := &tracker{f: f, book: book, releases: runner.Releases{Options: f.Options, Log: book}}
		workers.Go(func() error {
			for b := range todo {
				select {
				case <-ctx.Done():
					return nil
				default:
				}
				rows, err := t.bug(ctx, b)
				if werr := book.add(rows); werr != nil {
					err = errors.Join(err, werr)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	return workers.Wait()
}

// longestFirst orders bugs by about how long all their runs take, so that the workers end together.
func longestFirst(bugs []regress.PublishedBug) []regress.PublishedBug {
	seconds := func(b regress.PublishedBug) int {
		runs := len(b.Affected) + len(b.Fixed)
		if b.Control != nil {
			runs += len(b.Affected)
		}
		return runs * b.Scenario.Seconds
	}
	out := slices.Clone(bugs)
	slices.SortStableFunc(out, func(a, b regress.PublishedBug) int { return seconds(b) - seconds(a) })
	return out
}

// trackVerdict returns nil if every bug was reproduced and every control was clean. A failed
// control outranks a bug that was not reproduced.
func trackVerdict(rows []trackRow) error {
	var hidden, dirty, open []string
	for _, r := range rows {
		if r.Ran && r.Outcome != regress.Reproduced {
			hidden = append(hidden, r.Bug+" on "+r.Version)
		}
		for _, c := range r.Controls {
			switch c.Outcome {
			case regress.Reproduced:
				dirty = append(dirty, r.Bug+" on "+c.Version)
			case regress.NotReproduced:
				open = append(open, r.Bug+" on "+c.Version)
			}
		}
	}
	switch {
	case len(dirty) > 0:
		return reports.StatusFail.Errorf("the bug was also reproduced on controls: %s", strings.Join(dirty, ", "))
	case len(hidden)+len(open) > 0:
		return reports.StatusInconclusive.Errorf("not reproduced: %s; inconclusive controls: %s", orNone(hidden),
			orNone(open))
	}
	return nil
}

// bug runs one bug: the releases that have it, and with the seed that showed it the clean ones.
func (t *tracker) bug(ctx context.Context, b regress.PublishedBug) ([]trackRow, error) {
	var rows []trackRow
	for _, v := range b.Affected {
		row := trackRow{Bug: b.ID, Title: b.Title, Source: b.Source, Version: v, Seed: t.f.Seed, Note: b.Note}
		if t.f.Release == "" || t.f.Release == v {
			if err := t.reproduce(ctx, b, &row); err != nil {
				return rows, err
			}
		}
		if row.Ran && b.Control != nil {
			if err := t.controlScenario(ctx, b, &row); err != nil {
				return append(rows, row), err
			}
		}
		if len(rows) == 0 { // one row carries the controls
			if err := t.controls(ctx, b, &row); err != nil {
				return append(rows, row), err
			}
		}
		if row.Ran || len(row.Controls) > 0 {
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// reproduce runs seed after seed until the bug shows, or as often as was asked for.
func (t *tracker) reproduce(ctx context.Context, b regress.PublishedBug, row *trackRow) error {
	tries := max(1, b.Seeds)
	if t.f.Repeat > 0 {
		tries = t.f.Repeat
	}
	row.Ran = true
	next := t.f.Seed
	for range tries {
		p, seed, err := t.conclusive(ctx, b, b.Scenario, row.Version, next)
		if err != nil {
			return err
		}
		next = seed + 1
		f := b.Judge(p)
		row.Backend = p.Evidence.Env.Backend
		row.Runs++
		if f.Outcome == regress.Reproduced {
			row.Shown++
		}
		if row.Shown == 0 || row.Shown == 1 && f.Outcome == regress.Reproduced {
			row.Finding, row.Seed, row.Date, row.Seconds = f, seed, p.Evidence.Started, p.Evidence.Seconds
		}
		t.log(b, row.Version, seed, f, p)
		if row.Shown > 0 && t.f.Repeat == 0 {
			return nil
		}
	}
	return nil
}

// controls runs the clean releases, with the seed of the row.
func (t *tracker) controls(ctx context.Context, b regress.PublishedBug, row *trackRow) error {
	for _, v := range b.Fixed {
		if t.f.Release != "" && t.f.Release != v {
			continue
		}
		if err := t.control(ctx, b, b.Scenario, v, v, row); err != nil {
			return err
		}
	}
	return nil
}

// controlScenario runs the scenario without the trigger of the bug, on the release that has it.
func (t *tracker) controlScenario(ctx context.Context, b regress.PublishedBug, row *trackRow) error {
	return t.control(ctx, b, *b.Control, row.Version, row.Version+", "+b.ControlNote, row)
}

// control runs a scenario in which the bug must not show. It is repeated like the bug, because a
// release may only have made a race rare.
func (t *tracker) control(ctx context.Context, b regress.PublishedBug, sc engine.Scenario, version, name string,
	row *trackRow) error {
	c := trackControl{Version: name}
	for next := row.Seed; c.Runs < max(1, t.f.Repeat); {
		p, seed, err := t.conclusive(ctx, b, sc, version, next)
		if err != nil {
			return err
		}
		next = seed + 1
		f := b.Judge(p)
		row.Backend = p.Evidence.Env.Backend
		c.add(f, seed, p)
		t.log(b, name, seed, f, p)
	}
	row.Controls = append(row.Controls, c)
	return nil
}

// maxRetries is how often a run is repeated with the next seed because the cluster did not form. A
// run whose claims were judged is never repeated.
const maxRetries = 2

// formsBadly reports whether clusters of a release may fail to form: see cluster.Spec.FullHealth.
func formsBadly(version string) bool { return release.Before(version, "v2.11") }

// conclusive returns the first run in which the cluster formed, or the last one, and its seed.
func (t *tracker) conclusive(ctx context.Context, b regress.PublishedBug, sc engine.Scenario, version string,
	seed uint64) (reports.Proof, uint64, error) {
	for i := 0; ; i++ {
		p, err := t.run(ctx, b, sc, version, seed)
		if err != nil || len(p.Evidence.Errors) == 0 || i == maxRetries || !formsBadly(version) {
			return p, seed, err
		}
		t.log(b, version, seed, b.Judge(p), p)
		seed++
	}
}

func (t *tracker) log(b regress.PublishedBug, version string, seed uint64, f regress.Finding, p reports.Proof) {
	why := f.Reason
	if f.Code != "" {
		why = fmt.Sprintf("%s (%s): %s", f.Claim, f.Code, f.Reason)
	}
	t.book.log(fmt.Sprintf("%s on %s, seed %d: %s in %.0f s. %s", b.ID, version, seed, f.Outcome, p.Evidence.Seconds, why))
}

// run runs a scenario on a release.
func (t *tracker) run(ctx context.Context, b regress.PublishedBug, sc engine.Scenario, version string,
	seed uint64) (p reports.Proof, err error) {
	out := bundleFolder(t.book.out, b.ID+"-"+version, t.f.Backend)
	if own, ok := b.PlanOf(sc, version); ok {
		p, err = t.releases.RunPlan(ctx, own, seed, out)
	} else {
		p, err = t.releases.Run(ctx, version, sc, seed, b.Sync, out)
	}
	if ctx.Err() != nil {
		return p, reports.StatusInconclusive.Errorf("interrupted; what was seen before is in the table")
	}
	return p, err
}

// figureWords are the counts of a finding, zeros left out.
func figureWords(fs []check.Figure) string {
	var ws []string
	for _, f := range fs {
		if f.Value != 0 {
			ws = append(ws, strings.TrimSpace(fmt.Sprintf("%s %g %s", strings.ReplaceAll(f.Name, "_", " "), f.Value, f.Unit)))
		}
	}
	return strings.Join(ws, ", ")
}
