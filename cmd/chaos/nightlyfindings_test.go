package main

import (
	"errors"
	"io"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/runner"
)

func TestANewNightKeepsTheFindingsOfTheLast(t *testing.T) {
	found, err := explore.ReadFinding("../../scenarios/regress/testdata/open/founding-entry-lost.json")
	if err != nil {
		t.Fatal(err)
	}
	found.Known, found.Baseline = "", ""
	out := t.TempDir()
	n := nightlyRun{opts: &runner.Options{Out: out}, out: io.Discard, dir: t.TempDir()}
	for range 2 {
		_, err := found.Save(filepath.Join(n.dir, explorationFolder))
		if err := errors.Join(err, n.begin([]runner.Options{{Out: filepath.Join(n.dir, "column")}})); err != nil {
			t.Fatal(err)
		}
	}
	kept, _ := filepath.Glob(filepath.Join(out, ".runs", "findings", "*"))
	left, _ := filepath.Glob(filepath.Join(n.dir, explorationFolder, "*"))
	if len(kept) != 1 || len(left) != 0 {
		t.Errorf("%q are kept, and %q left for the new search", kept, left)
	}
}
