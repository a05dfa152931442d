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

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/scenarios"
)

const (
	soakInconclusive = 0.02 // share of the rounds that may be inconclusive
	soakProblems     = 5    // rounds that did not pass, and that the closing lines repeat
)

// soak counts the results of the rounds.
type soak struct {
	flags *Options
	out   io.Writer
	note  func(format string, a ...any)
	began time.Time

	mu    sync.Mutex
	done  []Round
	total int
}

// Soak runs random faults, or the scenarios of the options, with one seed after the other. Each round
// has a process of its own, see [RunChild]. The error is a [reports.StatusError] if a round failed, or
// too many were inconclusive.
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
	s := &soak{flags: f, out: out, note: Notes(out), began: time.Now(), total: rounds}
	return WithLock(f.Out, func() error {
		var seeds []uint64
		for i := range rounds {
			seeds = append(seeds, f.Seed+uint64(i))
		}
		_ = Parallel(ctx, f.Procs, seeds, func(seed uint64) error { s.add(runRound(ctx, *f, seed)); return nil })
		return s.verdict(ctx)
	})
}

func (s *soak) add(r Round) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = append(s.done, r)
	if s.flags.JSON {
		_ = json.NewEncoder(s.out).Encode(r) // only a display; the verdict comes with the exit code
		return
	}
	s.note("%d of %d  seed %-8d %-12s %5.0f s  %6d ops  %s", len(s.done), s.total, r.Seed, r.Status, r.Seconds, r.Ops,
		notable(r))
}

func (s *soak) verdict(ctx context.Context) error {
	count := map[reports.Status]int{}
	ops := 0
	for _, r := range s.done {
		count[r.Status]++
		ops += r.Ops
	}
	n := len(s.done) - count[Interrupted]
	fails := count[reports.StatusFail]
	silent := n - fails - count[reports.StatusPass]
	if !s.flags.JSON {
		s.printProblems()
		if i := count[Interrupted]; i > 0 {
			_, _ = fmt.Fprintf(s.out, "\n%d more rounds were interrupted, and count for nothing.", i)
		}
		_, _ = fmt.Fprintf(s.out, "\n%d rounds in %v, %d operations: %d pass, %d fail, %d inconclusive or not run.",
			n, time.Since(s.began).Round(time.Second), ops, count[reports.StatusPass], fails, silent)
		if judged := n - silent; judged > fails { // otherwise the bound is 100 %
			_, _ = fmt.Fprintf(s.out, " At 95 %% confidence fewer than %.1f %% of rounds fail, by the %d with a verdict.",
				100*stats.UpperBound(fails, judged, stats.Confidence), judged)
		}
		_, _ = fmt.Fprintln(s.out)
		s.printNotExamined()
	}
	switch {
	case fails > 0:
		return reports.StatusFail.Errorf("%d of %d rounds failed", fails, n)
	case ctx.Err() != nil:
		return reports.StatusInconclusive.Errorf("interrupted after %d of %d rounds", n, s.total)
	case float64(silent) >= soakInconclusive*float64(n) && silent > 0:
		return reports.StatusInconclusive.Errorf("%d of %d rounds are inconclusive; fewer than %.0f %% may be",
			silent, n, 100*soakInconclusive)
	}
	return nil
}

// printProblems repeats the first rounds that did not pass, failures first.
func (s *soak) printProblems() {
	var lines []string
	for _, status := range []reports.Status{reports.StatusFail, reports.StatusInconclusive, reports.StatusNotRun} {
		for _, r := range s.done {
			if r.Status == status {
				lines = append(lines, fmt.Sprintf("\n%s seed %d: %s", status.Word(), r.Seed, notable(r)))
			}
		}
	}
	_, _ = fmt.Fprint(s.out, strings.Join(lines[:min(len(lines), soakProblems)], ""))
}

// printNotExamined repeats what the passed rounds did not examine.
func (s *soak) printNotExamined() {
	seen := map[string]bool{"": true}
	for _, r := range s.done {
		if r.Status == reports.StatusPass && !seen[r.Why] {
			seen[r.Why] = true
			_, _ = fmt.Fprintln(s.out, notable(r))
		}
	}
}

// runRound runs one seed in a folder of its own.
func runRound(ctx context.Context, o Options, seed uint64) Round {
	o.Seed, o.Out = seed, filepath.Join(o.Out, fmt.Sprintf("round-%d", seed))
	r := RunChild(ctx, o)
	if r.Status == reports.StatusPass {
		if err := KeepIndex(o.Out); err != nil {
			r.Why = strings.TrimSpace(r.Why + " " + err.Error())
		}
	}
	return r
}

// KeepIndex removes everything of a run but its journal and its index, which has the timings for 'chaos compare'. It
// leaves a folder with earlier runs alone.
func KeepIndex(dir string) error {
	if runs, err := reports.Runs(dir); err != nil || len(runs) > 1 {
		return err // an earlier one may have failed
	}
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if f.Name() != reports.IndexJSON && f.Name() != reports.JournalFile {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, f.Name())))
		}
	}
	return err
}

// notable says why a round did not pass and where its evidence is, or what a pass does not cover.
func notable(r Round) string {
	return strings.TrimSpace(reports.Printable(strings.Join(strings.Fields(r.Why), " ")) + "  " + r.Bundle)
}
