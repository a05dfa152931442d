package outdir_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/outdir"
)

func TestReadSamples(t *testing.T) {
	dir := t.TempDir()
	for i, seconds := range []float64{4, 0.01} {
		sub := filepath.Join(dir, "round-"+strconv.Itoa(i))
		b, err := json.Marshal(reports.Index{Format: reports.IndexFormat, Bundles: []reports.IndexEntry{
			{Name: "node-kill", Timings: map[string]float64{"longest write gap": seconds}}}})
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(sub, 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(sub, outdir.IndexJSON), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	found, err := outdir.ReadSamples(dir)
	if got := found[[2]string{"node-kill", "longest write gap"}]; err != nil || !slices.Equal(got, []float64{4, 0.1}) {
		t.Errorf("%v, %v", found, err)
	}
	if _, err := outdir.ReadSamples(t.TempDir()); err == nil {
		t.Error("an empty folder was read")
	}
}
