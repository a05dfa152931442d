package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/explore"
)

// findings saves and prints findings, each in a file of its own.
type findings struct {
	dir   string
	out   io.Writer
	saved []explore.Cause
}

func (fs *findings) save(f explore.Finding) error {
	path, err := f.Save(fs.dir)
	_, _ = fmt.Fprintf(fs.out, "FOUND   %s (%s): %s\n", f.Claim, f.Code, f.Detail)
	if err != nil {
		return err
	}
	_, _ = fmt.Fprintf(fs.out, "        %s\n        %s\n", explore.ReplayCommand(path), explore.RunCommand(path))
	fs.saved = append(fs.saved, explore.Cause{Name: f.Name(), Text: f.Cause, File: filepath.Base(path)})
	return nil
}

// nameFiles tells the summary where its findings are.
func (fs *findings) nameFiles(s explore.Summary) {
	for _, saved := range fs.saved {
		if c := s.CauseOf(saved.Name, saved.Text); c != nil {
			c.File = saved.File
		}
	}
}

// saveSummary also prints it, and returns the verdict.
func saveSummary(out io.Writer, dir string, s explore.Summary) error {
	if s.Runs == 0 {
		return reports.StatusInconclusive.Errorf("no run has ended")
	}
	_, _ = fmt.Fprintln(out, s)
	for _, note := range s.Notes {
		_, _ = fmt.Fprintln(out, "note:", note)
	}
	if len(s.NotTried) > 0 {
		_, _ = fmt.Fprintln(out, "in no run:", strings.Join(s.NotTried, ", "))
	}
	printCounts(out, s)
	if err := s.Write(dir); err != nil {
		return err
	}
	switch {
	case s.Findings() > 0:
		return reports.StatusFail.Errorf("%d findings; see %s", s.Findings(), dir)
	case s.Inconclusive == s.Runs:
		return reports.StatusInconclusive.Errorf("no run had enough evidence for all its claims")
	}
	return nil
}

// printCounts says how often claims were not judged, and how often they failed for each cause.
func printCounts(out io.Writer, s explore.Summary) {
	var skipped []string
	for _, verb := range slices.Sorted(maps.Keys(s.NotTaken)) {
		skipped = append(skipped, fmt.Sprintf("%d %s", s.NotTaken[verb], verb))
	}
	if len(skipped) > 0 {
		_, _ = fmt.Fprintln(out, "steps that were refused, or that no probe saw:", strings.Join(skipped, ", "))
	}
	for _, why := range slices.Sorted(maps.Keys(s.NotJudged)) {
		_, _ = fmt.Fprintf(out, "not judged in %d runs: %s\n", s.NotJudged[why], why)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Failed)) {
		_, _ = fmt.Fprintf(out, "failed in %d of %d runs: %s\n", s.Failed[name], s.Runs, name)
		for _, c := range s.Causes {
			if c.Name == name {
				_, _ = fmt.Fprintf(out, "  %4d  %s\n", c.Runs, strings.TrimPrefix(c.File+": "+c.Text, ": "))
			}
		}
	}
}

func printFinding(out io.Writer, f explore.Finding) {
	_, _ = fmt.Fprintf(out, "%s on %s (%s), with the workloads %v and %d faults:\n", f.Claim, f.Build,
		cmp.Or(f.Stage, explore.Running), f.Workloads, len(f.Steps))
	for _, line := range f.Lines() {
		_, _ = fmt.Fprintln(out, "  "+line)
	}
}
