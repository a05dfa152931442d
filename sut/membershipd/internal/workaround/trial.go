//go:build trial

package workaround

import (
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// 'make seam' builds tests with the tag "trial", and controls the workarounds through environment variables, which
// also reach nodes that run in child processes.

// offInTrial reports whether WORKAROUND_OFF names this workaround or one that it depends on.
func offInTrial(id ID) bool {
	return id.String() == os.Getenv("WORKAROUND_OFF") || slices.ContainsFunc(table[id].Needs, offInTrial)
}

var recorded [len(table)]sync.Once

// recordActionInTrial creates a file with the workaround's name in the directory WORKAROUND_ACTIONS, which tells the
// trial command that the workaround has acted.
func recordActionInTrial(id ID) {
	recorded[id].Do(func() {
		if dir := os.Getenv("WORKAROUND_ACTIONS"); dir != "" {
			_ = os.WriteFile(filepath.Join(dir, id.String()), nil, 0o600) // a missing file fails the trial
		}
	})
}
