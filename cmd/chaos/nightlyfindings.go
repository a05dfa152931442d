package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/explore"
)

// removeExploration first saves the findings of a search beside the earlier runs. They are small, and the next search
// may not meet them again. It leaves out those of known bugs, and of the baseline.
func (n *night) removeExploration(dir string) error {
	entries, _ := os.ReadDir(dir) // the folder may not exist yet
	for _, entry := range entries {
		if file := filepath.Join(dir, entry.Name()); hasExtension(file, ".json") && explore.IsFinding(file) {
			if err := n.keepFinding(file); err != nil {
				return fmt.Errorf("keep an earlier finding: %w; move it away to go on", err)
			}
		}
	}
	return os.RemoveAll(dir)
}

func (n *night) keepFinding(file string) error {
	f, err := explore.ReadFinding(file)
	if err != nil || f.Known != "" || f.SetAside() {
		return err
	}
	kept, err := f.Save(filepath.Join(n.opts.Out, reports.RunsFolder, "findings"))
	if err == nil {
		_, _ = fmt.Fprintln(printable(n.text()), "an earlier finding is kept as", kept)
	}
	return err
}
