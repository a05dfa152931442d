package stats_test

import (
	"maps"
	"strconv"
	"testing"

	"github.com/unibus/unibus/reports/stats"
)

// series makes the timings of one scenario: n runs that take about the given seconds.
func series(scenario string, seconds float64, n int) stats.Samples {
	var xs []float64
	for i := range n {
		xs = append(xs, seconds*(1+float64(i%5-2)/50))
	}
	return stats.Samples{{scenario, "longest write gap"}: xs}
}

func both(a, b stats.Samples) stats.Samples {
	maps.Copy(a, b)
	return a
}

func TestCompare(t *testing.T) {
	two := both(series("a", 5, 8), series("b", 5, 8))
	uneven := func(unit float64) stats.Samples {
		var xs []float64
		for _, x := range []float64{3, 5, 2, 6, 4, 3, 7, 4} {
			xs = append(xs, x*unit)
		}
		return stats.Samples{{"a", "median recovery"}: xs}
	}
	for name, tc := range map[string]struct {
		before, after stats.Samples
		want          stats.Pace
	}{
		"the same":        {series("a", 5, 8), series("a", 5, 8), stats.NotSlower},
		"faster":          {series("a", 5, 8), series("a", 3, 8), stats.NotSlower},
		"six times":       {series("a", 5, 6), series("a", 30, 6), stats.Slower},
		"a little":        {series("a", 5, 50), series("a", 5.15, 50), stats.NotSlower},
		"too few":         {series("a", 5, 3), series("a", 30, 3), stats.NotEnoughData},
		"uneven":          {uneven(1), uneven(1), stats.NotEnoughData},
		"uneven, short":   {uneven(0.1), uneven(0.1), stats.NotSlower},
		"other scenarios": {series("a", 5, 8), series("b", 5, 8), stats.NotEnoughData},
		"two scenarios":   {two, two, stats.NotSlower},
		"one of two":      {two, both(series("a", 5, 8), series("b", 7, 8)), stats.Slower},
	} {
		rows := stats.Compare(tc.before, tc.after)
		if got := stats.Worst(rows); got != tc.want {
			t.Errorf("%s: %s, want %s: %+v", name, got, tc.want, rows)
		}
	}
}

// TestCompareManyScenarios has one run of each side. Eight scenarios that all take longer show what
// no single one could.
func TestCompareManyScenarios(t *testing.T) {
	before, after := stats.Samples{}, stats.Samples{}
	for i := range 8 {
		key := [2]string{"s" + strconv.Itoa(i), "longest write gap"}
		before[key], after[key] = []float64{1 + float64(i)}, []float64{1.5 * (1 + float64(i))}
	}
	rows := stats.Compare(before, after)
	if rows[0].Scenario != stats.AllScenarios || rows[0].Verdict != stats.Slower {
		t.Errorf("the first row is %+v", rows[0])
	}
	if got := stats.Worst(stats.Compare(before, before)); got != stats.NotSlower {
		t.Errorf("against itself: %s", got)
	}
}
