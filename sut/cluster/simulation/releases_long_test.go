//go:build long

package simulation

import "testing"

// Each release of Go writes other code. The go command downloads these.
func TestLaterGoReleases(t *testing.T) {
	for _, release := range []string{"go1.27.5", "go1.28rc1"} {
		t.Run(release, func(t *testing.T) {
			t.Setenv("GOTOOLCHAIN", release)
			t.Run("rewritten", TestRewrittenProgram)
			t.Run("blocks", TestTakeBlocks)
			t.Run("usage", TestUsage)
			t.Run("pauses", TestPausesAtLocks)
		})
	}
}
