package surface_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/cmd/internal/surface"
)

func TestChangedDefaultsMustBeListed(t *testing.T) {
	with := func(out string) surface.Defaults {
		root, run := &cobra.Command{Use: "p"}, &cobra.Command{Use: "run"}
		root.AddCommand(run)
		run.Flags().String("out", out, "")
		run.Flags().String("colour", "#fff", "")
		return surface.DefaultsOf(root)
	}
	dir := t.TempDir()
	if err := with("a").Record(dir, "first"); err != nil {
		t.Fatal(err)
	}
	if with("b").Record(dir, "first") == nil {
		t.Error("a record was replaced")
	}
	const change = `p run --out = "a" -> "b" # why`
	for _, c := range []struct {
		today, listed string
		passes        bool
	}{
		{"a", "", true}, {"b", "", false}, {"", "", false}, {"b", change, true}, {"c", change, false}, {"a", change, false},
	} {
		if err := os.WriteFile(filepath.Join(dir, "changed-defaults.txt"), []byte(c.listed), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := with(c.today).Check(dir); (err == nil) != c.passes {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
