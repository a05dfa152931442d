package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/outdir"
)

// runs writes the indexes of eight runs, in which the longest write gap takes about the given time.
func runs(t *testing.T, seconds float64) string {
	t.Helper()
	out := t.TempDir()
	for i := range 8 {
		dir := filepath.Join(out, "round-"+string(rune('0'+i)))
		b, err := json.Marshal(reports.Index{Format: reports.IndexFormat, Bundles: []reports.IndexEntry{
			{Name: "node-kill", Timings: map[string]float64{"longest write gap": seconds + float64(i)/100}}}})
		if err != nil {
			t.Fatal(err)
		}
		write(t, string(b), dir, outdir.IndexJSON)
	}
	return out
}

func TestCompare(t *testing.T) {
	fast, slow := runs(t, 4), runs(t, 8)
	for name, tc := range map[string]struct {
		args []string
		code int
		says string
	}{
		"slower":        {[]string{fast, slow}, exitFail, "slower "},
		"faster":        {[]string{slow, fast}, exitOK, "not slower "},
		"nothing there": {[]string{fast, t.TempDir()}, exitUsage, "no run with timings"},
		"not a system":  {[]string{fast, "postgres"}, exitUsage, "neither a folder with runs nor a build"},
	} {
		s := inProcess(t, append([]string{"compare"}, tc.args...)...)
		if s.code != tc.code || !strings.Contains(s.out+s.err, tc.says) {
			t.Errorf("%s: exit %d\n%s%s", name, s.code, s.out, s.err)
		}
	}
}
