//go:build trial

package workaround

import (
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// 'make seam' builds tests with the tag "trial". Its variables reach every node, also those in other processes.

// offInTrial is true for the workaround that WORKAROUND_OFF names, and for those that need it.
func offInTrial(id ID) bool {
	return id.String() == os.Getenv("WORKAROUND_OFF") || slices.ContainsFunc(table[id].Needs, offInTrial)
}

var noted [len(table)]sync.Once

// noteInTrial leaves a file with the workaround's name in the folder WORKAROUND_ACTIONS.
func noteInTrial(id ID) {
	noted[id].Do(func() {
		if dir := os.Getenv("WORKAROUND_ACTIONS"); dir != "" {
			_ = os.WriteFile(filepath.Join(dir, id.String()), nil, 0o600) // the trial fails without it
		}
	})
}
