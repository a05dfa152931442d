package app

import (
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
)

func TestReaderPassesOnlyWithAMessageAfterTheFaults(t *testing.T) {
	const before, fault, after, end = 5e9, 10e9, 20e9, 60e9
	for name, c := range map[string]struct {
		note      string
		bell, log int64 // their last deliveries
		claimed   bool
		gap       string
	}{
		"both":         {recoveryBeganNote, after, after, true, ""},
		"one":          {recoveryBeganNote, before, after, true, "The subscription of bell to rings after the last fault"},
		"none":         {recoveryBeganNote, before, before, false, "Whether subscriptions"},
		"a stored run": {"", before, before, true, ""},
	} {
		claims, gaps := Traffic{Patience: ReactionTimeout}.Claims(&history.History{
			Events: []history.Event{history.Event{At: fault, Name: "f", Stage: history.StageDecided}.OfFault(cutApp, 0),
				{At: after, Kind: "note", Name: c.note}},
			Traffic: []*history.Traffic{{At: c.bell, Kind: history.AppDeliver, Instance: "bell", Filter: "rings"},
				{At: c.log, Kind: history.AppDeliver, Instance: "log", Filter: "lines"}, {At: end, Kind: history.AppEnd}},
		})
		claimed := slices.ContainsFunc(claims, func(c reports.Claim) bool { return c.ID == "app-reads" })
		gap := strings.Join(slices.DeleteFunc(gaps, func(s string) bool { return !strings.Contains(s, "subscription") }), "")
		if claimed != c.claimed || !strings.HasPrefix(gap, c.gap) || (gap == "") != (c.gap == "") {
			t.Errorf("%s: claimed: %t; not examined: %q", name, claimed, gap)
		}
	}
}
