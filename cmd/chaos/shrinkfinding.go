package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/explore"
)

func isExploration(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, explore.SummaryFile))
	return err == nil
}

// shrinkExploration shrinks the findings in a folder that are not shrunk yet, and joins those with the same script.
// After Ctrl-C the finding at hand stays as it was, so that the next call takes it again.
func shrinkExploration(ctx context.Context, dir string, out io.Writer) error {
	s, _, err := explore.ReadExploration(dir)
	if err != nil {
		return err
	}
	files := s.Files(dir)
	var passing []error
	for i, file := range files {
		if explore.IsFinding(explore.SmallFile(file)) {
			continue
		}
		_, _ = fmt.Fprintf(printable(out), "finding %d of %d: %s\n", i+1, len(files), file)
		small, err := shrunk(ctx, file, out)
		if err == nil {
			err = writeSmall(file, small, out)
		}
		switch {
		case errors.Is(err, explore.ErrPasses):
			passing = append(passing, fmt.Errorf("%s: %w", file, err))
		case err != nil:
			return err
		}
	}
	if err := s.JoinScripts(dir); err != nil {
		return err
	}
	printCounts(printable(out), s)
	_, _ = fmt.Fprintf(out, "%d findings, %d before those with the same script were joined\n", s.Findings(), len(files))
	return cmp.Or(s.Write(dir), errors.Join(passing...))
}

// shrinkFinding writes the smallest run beside the finding; after Ctrl-C, the smallest so far.
func shrinkFinding(ctx context.Context, path string, out io.Writer) error {
	small, err := shrunk(ctx, path, out)
	if err != nil && (ctx.Err() == nil || small.Claim == "") {
		return err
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
	return cmp.Or(writeSmall(path, small, out), err)
}

func writeSmall(path string, small explore.Finding, out io.Writer) error {
	_, _ = fmt.Fprintln(printable(out), "written to "+explore.SmallFile(path))
	return small.Write(explore.SmallFile(path))
}

// shrunk returns and prints the smallest run of a finding. After Ctrl-C it may return one beside its error.
func shrunk(ctx context.Context, path string, out io.Writer) (small explore.Finding, err error) {
	f, err := explore.ReadFinding(path)
	if err != nil {
		return small, err
	}
	setup, err := prepareFor(ctx, f, out)
	if err != nil {
		return small, err
	}
	if f, err = renew(ctx, setup, f, out); err != nil {
		return small, err
	}
	var last string
	small, err = explore.Shrink(ctx, setup, f, func(tries int, left explore.Run) {
		if size := left.Size(); size != last || tries%100 == 0 {
			last = size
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
		_, _ = fmt.Fprintln(out, "it is no script: recorded requests alone do not repeat it, so it keeps its seeds")
	}
	return small, err
}
