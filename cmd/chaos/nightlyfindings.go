package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/explore"
)

// removeExploration removes the directory of an earlier search. It first saves the findings, because they are
// small and the next search may not hit the same failures.
func (n *nightlyRun) removeExploration(dir string) error {
	entries, _ := os.ReadDir(dir) // the folder may not exist yet
	for _, entry := range entries {
		if file := filepath.Join(dir, entry.Name()); hasExtension(file, ".json") && explore.IsFinding(file) {
			if err := n.keepFinding(file); err != nil {
				return fmt.Errorf("keep an earlier finding: %w; move the file elsewhere to continue", err)
			}
		}
	}
	return os.RemoveAll(dir)
}

// keepFinding copies a finding to the directory of earlier runs, unless it is a known bug or does not count
// against the build.
func (n *nightlyRun) keepFinding(file string) error {
	f, err := explore.ReadFinding(file)
	if err != nil || f.Known != "" || f.SetAside() {
		return err
	}
	kept, err := f.Save(filepath.Join(n.opts.Out, outdir.RunsFolder, "findings"))
	if err == nil {
		_, _ = fmt.Fprintln(printable(n.textOutput()), "an earlier finding is kept as", kept)
	}
	return err
}
