//go:build long

package mutant_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestReleaseHasNone: the bytes of a release binary hold nothing of what a planted bug says, while those
// of a build with one do.
func TestReleaseHasNone(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the daemon twice")
	}
	words := []byte("this build contains a deliberate bug")
	for _, tags := range []string{"", "mutant,mutant_lame_duck_drops"} {
		bin := filepath.Join(t.TempDir(), "membershipd")
		build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-ldflags=-s -w", "-tags", tags,
			"-o", bin, "../../../../cmd/membershipd")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		b, err := os.ReadFile(bin)
		if err != nil {
			t.Fatal(err)
		}
		planted := tags != ""
		if bytes.Contains(b, words) != planted || bytes.Contains(b, []byte("unibus.draining")) != planted {
			t.Errorf("built with tags %q: the words of a planted bug are there: %v", tags, !planted)
		}
	}
}
