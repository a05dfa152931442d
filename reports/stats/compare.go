package stats

import (
	"fmt"
	"maps"
	"slices"

	"github.com/unibus/unibus/reports/text"
)

// Bounds of a comparison.
const (
	noticeable = 1.05 // a smaller ratio is not called slower, however certain it is
	acceptable = 1.25 // a ratio that is certainly below this is not slower
	harmless   = 0.5  // seconds; neither is a time that is certainly longer by less
)

// ShortestTimed is the shortest time, in seconds, that counts as measured. Measurements are not more precise.
const ShortestTimed = 0.1

// Pace is the verdict on one timing.
type Pace string

// Verdicts of a comparison.
const (
	Slower        Pace = "slower"
	NotSlower     Pace = "not slower"
	NotEnoughData Pace = "not enough data"
)

// AllScenarios stands for the scenarios that both sides ran, taken together.
const AllScenarios = "all scenarios"

// Samples are the timings of many runs in seconds, by scenario and by what took the time.
type Samples map[[2]string][]float64

// Add adds the timings of one run of a scenario.
func (s Samples) Add(scenario string, timings map[string]float64) {
	for what, seconds := range timings {
		key := [2]string{scenario, what}
		s[key] = append(s[key], max(seconds, ShortestTimed))
	}
}

// Comparison is one timing of two sets of runs.
type Comparison struct {
	Scenario string  `json:"scenario"`
	What     string  `json:"what"`
	Before   float64 `json:"before_s"` // median
	After    float64 `json:"after_s"`
	Runs     [2]int  `json:"runs"`
	Ratio    Ratio   `json:"ratio"` // how many times longer it takes after
	Verdict  Pace    `json:"verdict"`
}

// String is "5.3 s before, 31 s after, ratio 5.8 (4.1 to 7.7)".
func (c Comparison) String() string {
	words := fmt.Sprintf("%s s before, %s s after, ratio %.2f", text.Number(c.Before), text.Number(c.After),
		c.Ratio.Estimate)
	if c.Ratio.Level > 0 {
		words += fmt.Sprintf(" (%.2f to %.2f)", c.Ratio.Low, c.Ratio.High)
	}
	return words
}

// Compare compares the timings that both sides have. One run of each side says little about one
// scenario, but many scenarios together show whether a build is slower: the first rows are about
// them. Intervals hold with 95 % confidence for all scenarios at the same time.
func Compare(before, after Samples) []Comparison {
	var single []Comparison
	both := map[string][]Comparison{} // by what took the time
	for _, key := range slices.SortedFunc(maps.Keys(before), func(a, b [2]string) int {
		return slices.Compare(a[:], b[:])
	}) {
		if len(after[key]) == 0 {
			continue
		}
		c := Comparison{Scenario: key[0], What: key[1], Runs: [2]int{len(before[key]), len(after[key])},
			Before: SpreadOf(before[key]).Median, After: SpreadOf(after[key]).Median}
		single = append(single, c)
		both[c.What] = append(both[c.What], c)
	}
	var rows []Comparison
	for _, what := range slices.Sorted(maps.Keys(both)) {
		all := together(what, both[what], simultaneous(len(both)))
		if all.Ratio.Level >= Confidence { // otherwise there are too few scenarios
			rows = append(rows, all)
		}
	}
	for _, c := range single {
		key := [2]string{c.Scenario, c.What}
		c.Ratio = Unpaired(after[key], before[key], simultaneous(len(single)))
		c.Verdict = c.pace()
		rows = append(rows, c)
	}
	return rows
}

// simultaneous is the confidence of each of n intervals that hold with 95 % at the same time.
func simultaneous(n int) float64 { return 1 - (1-Confidence)/float64(max(1, n)) }

// together compares the medians of several scenarios in pairs.
func together(what string, scenarios []Comparison, confidence float64) Comparison {
	all := Comparison{Scenario: AllScenarios, What: what}
	var before, after []float64
	for _, c := range scenarios {
		before, after = append(before, c.Before), append(after, c.After)
		all.Runs[0], all.Runs[1] = all.Runs[0]+c.Runs[0], all.Runs[1]+c.Runs[1]
	}
	all.Before, all.After = SpreadOf(before).Median, SpreadOf(after).Median
	all.Ratio = Paired(after, before, confidence)
	all.Verdict = all.pace()
	return all
}

func (c Comparison) pace() Pace {
	switch r := c.Ratio; {
	case r.Level < Confidence:
		return NotEnoughData
	case r.Low > 1 && r.Estimate >= noticeable:
		return Slower
	case r.High < acceptable, (r.High-1)*c.Before < harmless:
		return NotSlower
	}
	return NotEnoughData
}

// Worst returns the verdict on all rows: slower if one is, and not slower only if the rows about
// all scenarios, or else every row, say so.
func Worst(rows []Comparison) Pace {
	if slices.ContainsFunc(rows, func(c Comparison) bool { return c.Verdict == Slower }) {
		return Slower
	}
	decisive := slices.DeleteFunc(slices.Clone(rows), func(c Comparison) bool { return c.Scenario != AllScenarios })
	if len(decisive) == 0 {
		decisive = rows
	}
	if len(decisive) == 0 || slices.ContainsFunc(decisive, func(c Comparison) bool { return c.Verdict != NotSlower }) {
		return NotEnoughData
	}
	return NotSlower
}
