package surface_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/cmd/internal/surface"
)

func TestRemovalsAndChangesAreMissing(t *testing.T) {
	root, run := &cobra.Command{Use: "p"}, &cobra.Command{Use: "run NAME", Aliases: []string{"go"}, Hidden: true}
	root.AddCommand(run)
	root.PersistentFlags().Bool("json", false, "")
	run.Flags().String("seed", "", "")
	run.Flags().Int("added", 0, "")
	file := filepath.Join(t.TempDir(), "release.txt")
	const release = "# of a release\ncommand p run\ncommand p go\ncommand p gone\n\nflag p run --json # inherited\n" +
		"flag p run --seed uint\n"
	if err := os.WriteFile(file, []byte(release), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := surface.Missing(file, surface.Commands(root))
	if want := []string{"command p gone", "flag p run --seed uint"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
