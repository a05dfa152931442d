package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/explore"
)

// This file implements 'chaos shrink' for findings, the saved plans of failed runs of 'chaos explore'. Shrinking
// removes parts of the run for as long as it fails in the same way. The best result is a script, a fixed list of
// requests and faults that needs no random workload. The result is saved next to the finding.

// isExploration reports whether dir contains the summary of a search.
func isExploration(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, explore.SummaryFile))
	return err == nil
}

// shrinkExploration shrinks each finding in dir that has no shrunk file yet, and merges findings that shrink to
// the same script. After Ctrl-C it writes nothing for the current finding, so that the next call shrinks it again.
func shrinkExploration(ctx context.Context, dir string, out io.Writer) error {
	summary, _, err := explore.ReadExploration(dir)
	if err != nil {
		return err
	}
	files := summary.Files(dir)
	var notReproduced []error
	for i, file := range files {
		if explore.IsFinding(explore.SmallFile(file)) { // already shrunk
			continue
		}
		_, _ = fmt.Fprintf(printable(out), "finding %d of %d: %s\n", i+1, len(files), file)
		small, err := shrinkFile(ctx, file, out)
		if err == nil {
			err = writeShrunk(file, small, out)
		}
		switch {
		case errors.Is(err, explore.ErrPasses): // the finding no longer fails; go on with the others
			notReproduced = append(notReproduced, fmt.Errorf("%s: %w", file, err))
		case err != nil:
			return err
		}
	}
	if err := summary.JoinScripts(dir); err != nil {
		return err
	}
	printCounts(printable(out), summary)
	_, _ = fmt.Fprintf(out, "%s (%d before merging findings with the same script)\n",
		english.Plural(summary.Findings(), "finding", ""), len(files))
	if err := summary.Write(dir); err != nil {
		return err
	}
	return errors.Join(notReproduced...)
}

// shrinkFinding shrinks the finding at path, and writes the result next to it. After Ctrl-C it writes the smallest
// run so far. It also names other findings in the directory that have the same script.
func shrinkFinding(ctx context.Context, path string, out io.Writer) error {
	small, shrinkErr := shrinkFile(ctx, path, out)
	interruptedWithResult := ctx.Err() != nil && small.Claim != "" // a result names the claim that fails
	if shrinkErr != nil && !interruptedWithResult {
		return shrinkErr
	}
	others, _ := os.ReadDir(filepath.Dir(path)) // the finding was read from there
	for _, entry := range others {
		file := filepath.Join(filepath.Dir(path), entry.Name())
		if !hasExtension(file, ".json") || file == filepath.Clean(explore.SmallFile(path)) || file == filepath.Clean(path) {
			continue
		}
		if other, err := explore.ReadFinding(file); err == nil && small.SameScript(other) {
			_, _ = fmt.Fprintln(printable(out), "it is the same finding as "+file)
		}
	}
	if err := writeShrunk(path, small, out); err != nil {
		return err
	}
	return shrinkErr
}

func writeShrunk(path string, small explore.Finding, out io.Writer) error {
	_, _ = fmt.Fprintln(printable(out), "written to "+explore.SmallFile(path))
	return small.Write(explore.SmallFile(path))
}

// shrinkFile shrinks the finding at path, and prints and returns the smallest run that still fails. After Ctrl-C
// it may return the smallest run so far together with the error.
func shrinkFile(ctx context.Context, path string, out io.Writer) (small explore.Finding, err error) {
	f, err := explore.ReadFinding(path)
	if err != nil {
		return small, err
	}
	setup, err := prepareFor(ctx, f, out)
	if err != nil {
		return small, err
	}
	// Keep f if it still reproduces. Otherwise look for a variation of it that fails in the same way.
	if f, err = findFailingVariation(ctx, setup, f, out); err != nil {
		return small, err
	}
	var lastSize string
	small, err = explore.Shrink(ctx, setup, f, func(tries int, remaining explore.Run) {
		// Report each change of size, and every 100th try as a sign of life.
		if size := remaining.Size(); size != lastSize || tries%100 == 0 {
			lastSize = size
			_, _ = fmt.Fprintf(out, "try %d: %s are left\n", tries, size)
		}
	})
	if errors.Is(err, explore.ErrPasses) {
		return small, reports.StatusInconclusive.Errorf("%w", err)
	}
	if err != nil && ctx.Err() == nil {
		return small, err
	}
	printFinding(out, small)
	printOutcome(out, small)
	if !small.IsScript() && err == nil {
		_, _ = fmt.Fprintln(out, "not reduced to a script: the recorded requests do not reproduce it, so it keeps its seeds")
	}
	return small, err
}
