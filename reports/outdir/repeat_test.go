package outdir_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/outdir"
)

// TestRepeat follows a stalled run and its repeat through index, merge and gate.
func TestRepeat(t *testing.T) {
	ev := sample.Evidence("kill", sample.Positive("intact", "No loss.", check.StreamAccounting{Target: "ORDERS"}),
		sample.Positive("gap", "No gap.", check.Availability{MaxGapSeconds: 30}))
	run := func(dir, repeats string, slow, lossy bool) reports.Proof {
		h, ev := sample.BusyHistory(1, 5), ev
		h.Events = append(h.Events, history.Stalls{CPU: [][2]int64{{0, 200 * second}}}.Events()...)
		if slow {
			h.Events = append(h.Events, history.Event{At: 200 * second, Kind: "mark", Name: "much later"})
		}
		if lossy {
			h.Items[0].Value = "another"
		}
		ev.Repeats = repeats
		sample.SealIn(t, dir, h, ev)
		return sample.Finish(t, dir)
	}
	policy, err := gate.Parse([]byte("format: unibus-policy/2\nname: t\nrequire: [kill]\n"))
	must(t, err)
	g := gate.Gate{Policy: policy, Now: ev.Started,
		Catalogue: func(reports.Evidence, *history.History) (gate.Expected, error) {
			return gate.Expected{Claims: ev.Claims}, nil
		}}
	for name, c := range map[string]struct {
		firstLoses, firstGone, repeatSlow, repeatLoses bool
		summary                                        string
		want                                           gate.Outcome
	}{
		"the repeat passes":      {summary: "1 scenario: 1 pass.", want: gate.Passed},
		"the repeat fails":       {repeatLoses: true, summary: "1 scenario: 1 fail.", want: gate.Failed},
		"both stall":             {repeatSlow: true, summary: "1 scenario: 1 inconclusive.", want: gate.Inconclusive},
		"a loss is not replaced": {firstLoses: true, summary: "1 pass, 1 fail.", want: gate.Failed},
		"the first run is gone":  {firstGone: true, summary: "1 scenario: 1 pass.", want: gate.Inconclusive},
	} {
		out := t.TempDir()
		first := run(filepath.Join(out, "kill.stalled"), "", true, c.firstLoses)
		if first.Stalled() == c.firstLoses {
			t.Errorf("%s: stalled is %t: %s", name, first.Stalled(), first.Why)
		}
		run(filepath.Join(out, "kill"), first.EvidenceDigest, c.repeatSlow, c.repeatLoses)
		if c.firstGone {
			must(t, os.RemoveAll(filepath.Join(out, "kill.stalled")))
		}
		must(t, outdir.WriteIndex(out, reports.RunInfo{}))
		page, err := os.ReadFile(filepath.Join(out, outdir.IndexHTML))
		must(t, err)
		if !strings.Contains(string(page), c.summary) || strings.Contains(string(page), "kill.stalled/") == c.firstGone {
			t.Errorf("%s: the index lacks %q, or the first run", name, c.summary)
		}
		dirs, err := gate.Expand([]string{out})
		must(t, err)
		if d := g.Decide(dirs); d.Outcome != c.want {
			t.Errorf("%s: the gate says %+v", name, d.Findings)
		}
		joined, err := outdir.Join([]string{out}, nil)
		if refuse := c.firstLoses || c.firstGone; (err != nil) != refuse || !refuse && len(joined.Bundles) != 2 {
			t.Errorf("%s: joined %q, %v", name, joined.Bundles, err)
		}
	}
}
