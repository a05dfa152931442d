package reports_test

import (
	"maps"
	"strconv"
	"testing"

	"github.com/unibus/unibus/reports"
)

// series makes the timings of one scenario: n runs that take about the given seconds.
func series(scenario string, seconds float64, n int) reports.Samples {
	var xs []float64
	for i := range n {
		xs = append(xs, seconds*(1+float64(i%5-2)/50))
	}
	return reports.Samples{{scenario, "longest write gap"}: xs}
}

func both(a, b reports.Samples) reports.Samples {
	maps.Copy(a, b)
	return a
}

func TestCompare(t *testing.T) {
	two := both(series("a", 5, 8), series("b", 5, 8))
	uneven := func(unit float64) reports.Samples {
		var xs []float64
		for _, x := range []float64{3, 5, 2, 6, 4, 3, 7, 4} {
			xs = append(xs, x*unit)
		}
		return reports.Samples{{"a", "median recovery"}: xs}
	}
	for name, tc := range map[string]struct {
		before, after reports.Samples
		want          reports.Pace
	}{
		"the same":        {series("a", 5, 8), series("a", 5, 8), reports.NotSlower},
		"faster":          {series("a", 5, 8), series("a", 3, 8), reports.NotSlower},
		"six times":       {series("a", 5, 6), series("a", 30, 6), reports.Slower},
		"a little":        {series("a", 5, 50), series("a", 5.15, 50), reports.NotSlower},
		"too few":         {series("a", 5, 3), series("a", 30, 3), reports.NotEnoughData},
		"uneven":          {uneven(1), uneven(1), reports.NotEnoughData},
		"uneven, short":   {uneven(0.1), uneven(0.1), reports.NotSlower},
		"other scenarios": {series("a", 5, 8), series("b", 5, 8), reports.NotEnoughData},
		"two scenarios":   {two, two, reports.NotSlower},
		"one of two":      {two, both(series("a", 5, 8), series("b", 7, 8)), reports.Slower},
	} {
		rows := reports.Compare(tc.before, tc.after)
		if got := reports.Worst(rows); got != tc.want {
			t.Errorf("%s: %s, want %s: %+v", name, got, tc.want, rows)
		}
	}
}

// TestCompareManyScenarios has one run of each side. Eight scenarios that all take longer show what
// no single one could.
func TestCompareManyScenarios(t *testing.T) {
	before, after := reports.Samples{}, reports.Samples{}
	for i := range 8 {
		key := [2]string{"s" + strconv.Itoa(i), "longest write gap"}
		before[key], after[key] = []float64{1 + float64(i)}, []float64{1.5 * (1 + float64(i))}
	}
	rows := reports.Compare(before, after)
	if rows[0].Scenario != reports.AllScenarios || rows[0].Verdict != reports.Slower {
		t.Errorf("the first row is %+v", rows[0])
	}
	if got := reports.Worst(reports.Compare(before, before)); got != reports.NotSlower {
		t.Errorf("against itself: %s", got)
	}
}
