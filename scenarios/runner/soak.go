package runner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
)

// This file implements 'chaos soak', which repeats a run with many seeds to find rare failures. A round passes,
// fails, or has no verdict because it was inconclusive or could not run. Round.Why holds the reason for a round that
// did not pass, and for a passing round what it did not check. A bundle is the result folder of one scenario.

const (
	soakInconclusiveLimit = 0.02 // a soak passes only if a smaller fraction of its rounds is inconclusive
	maxSoakProblems       = 5    // how many rounds that did not pass are listed in the summary
)

// A soak collects the results of its rounds. A round is one run with one seed.
type soak struct {
	flags     *Options
	out       io.Writer
	note      func(format string, a ...any)
	startedAt time.Time

	mu    sync.Mutex
	done  []Round
	total int
}

// Soak runs the scenarios in the options, by default random faults, with consecutive seeds. Each round runs in a
// separate process; see [RunChild]. The error is a [reports.StatusError] if a round failed, too many rounds were
// inconclusive, or the soak was interrupted.
func Soak(ctx context.Context, f *Options, rounds int, out io.Writer) error {
	if rounds < 1 {
		return fmt.Errorf("--rounds is %d; it must be at least 1", rounds)
	}
	if f.Scenarios == "" {
		f.Scenarios = scenarios.RandomFaults
	}
	if err := f.Check(); err != nil {
		return err
	}
	s := &soak{flags: f, out: out, note: Notes(out), startedAt: time.Now(), total: rounds}
	return WithLock(f.Out, func() error {
		var seeds []uint64
		for i := range rounds {
			seeds = append(seeds, f.Seed+uint64(i))
		}
		// A round reports its problems in its status, and verdict notices an interrupt, so the error adds nothing.
		_ = Parallel(ctx, f.Procs, seeds, func(seed uint64) error { s.add(runRound(ctx, *f, seed)); return nil })
		return s.verdict(ctx)
	})
}

// add records and prints a finished round.
func (s *soak) add(r Round) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = append(s.done, r)
	if s.flags.JSON {
		_ = json.NewEncoder(s.out).Encode(r) // progress only; the exit code carries the verdict
		return
	}
	s.note("%d of %d  seed %-8d %-12s %5.0f s  %6d ops  %s", len(s.done), s.total, r.Seed, r.Status, r.Seconds, r.Ops,
		roundDetails(r))
}

func countRounds(n int) string { return english.Plural(n, "round", "") }

// verdict prints the summary and returns the error of [Soak]. Interrupted rounds are not counted.
func (s *soak) verdict(ctx context.Context) error {
	count := map[reports.Status]int{}
	ops := 0
	for _, r := range s.done {
		count[r.Status]++
		ops += r.Ops
	}
	finished := len(s.done) - count[Interrupted]
	fails := count[reports.StatusFail]
	noVerdict := finished - fails - count[reports.StatusPass]
	if !s.flags.JSON {
		s.printProblems()
		if i := count[Interrupted]; i > 0 {
			_, _ = fmt.Fprintf(s.out, "\n%s interrupted and not counted.",
				english.Plural(i, "more round was", "more rounds were"))
		}
		_, _ = fmt.Fprintf(s.out, "\n%s in %v, %d operations: %d pass, %d fail, %d inconclusive or not run.",
			countRounds(finished), time.Since(s.startedAt).Round(time.Second), ops,
			count[reports.StatusPass], fails, noVerdict)
		if decided := finished - noVerdict; decided > fails { // if all failed, the upper bound is 100 %
			_, _ = fmt.Fprintf(s.out, " At 95 %% confidence fewer than %.1f %% of rounds fail, by the %d with a verdict.",
				100*stats.UpperBound(fails, decided, stats.Confidence), decided)
		}
		_, _ = fmt.Fprintln(s.out)
		s.printNotChecked()
	}
	switch {
	case fails > 0:
		return reports.StatusFail.Errorf("%d of %s failed", fails, countRounds(finished))
	case ctx.Err() != nil:
		return reports.StatusInconclusive.Errorf("interrupted after %d of %s", finished, countRounds(s.total))
	case float64(noVerdict) >= soakInconclusiveLimit*float64(finished) && noVerdict > 0:
		return reports.StatusInconclusive.Errorf("%d of %s %s inconclusive; the share must be below %.0f %%",
			noVerdict, countRounds(finished), english.PluralWord(noVerdict, "is", "are"), 100*soakInconclusiveLimit)
	}
	return nil
}

// printProblems lists the first few rounds that did not pass, failures first.
func (s *soak) printProblems() {
	var lines []string
	for _, status := range []reports.Status{reports.StatusFail, reports.StatusInconclusive, reports.StatusNotRun} {
		for _, r := range s.done {
			if r.Status == status {
				lines = append(lines, fmt.Sprintf("\n%s seed %d: %s", status.Word(), r.Seed, roundDetails(r)))
			}
		}
	}
	_, _ = fmt.Fprint(s.out, strings.Join(lines[:min(len(lines), maxSoakProblems)], ""))
}

// printNotChecked lists, without duplicates, what the passing rounds did not check.
func (s *soak) printNotChecked() {
	seen := map[string]bool{"": true}
	for _, r := range s.done {
		if r.Status == reports.StatusPass && !seen[r.Why] {
			seen[r.Why] = true
			_, _ = fmt.Fprintln(s.out, roundDetails(r))
		}
	}
}

// runRound runs one seed in a separate folder. It deletes the bundles of a round that passed.
func runRound(ctx context.Context, o Options, seed uint64) Round {
	o.Seed = seed
	o.Out = filepath.Join(o.Out, fmt.Sprintf("round-%d", seed))
	r := RunChild(ctx, o)
	if r.Status == reports.StatusPass {
		if err := KeepIndex(o.Out); err != nil {
			r.Why = strings.TrimSpace(r.Why + " " + err.Error())
		}
	}
	return r
}

// KeepIndex deletes everything in the output folder dir except the journal and the index, which has the timings for
// 'chaos compare'. It deletes nothing if the folder also holds earlier runs.
func KeepIndex(dir string) error {
	if runs, err := outdir.Runs(dir); err != nil || len(runs) > 1 {
		return err // an earlier run may have failed, and its evidence must stay
	}
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if f.Name() != outdir.IndexJSON && f.Name() != outdir.JournalFile {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, f.Name())))
		}
	}
	return err
}

// roundDetails says why a round did not pass and where its evidence is, or what a passing round did not check.
func roundDetails(r Round) string {
	return strings.TrimSpace(text.Printable(strings.Join(strings.Fields(r.Why), " ")) + "  " + r.Bundle)
}
