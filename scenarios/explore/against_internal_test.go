package explore

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/plan/load"
)

func TestComparison(t *testing.T) {
	for want, all := range map[string][][3]int{
		baselinePasses:    {{8, 0}, {12, 1}, {40, 15, 15}},
		baselineFails:     {{0, 1}, {3, 2}, {40, 40, 40}},
		baselineUndecided: {{0, 0}, {7, 0}, {8, 1}, {6, 3}},
	} {
		for _, failed := range all {
			if got := (comparison{testedFailures: failed[0], baselineFailures: failed[1],
				bothFailures: failed[2]}).decide(); got != want {
				t.Errorf("%v: %s, want %s", failed, got, want)
			}
		}
	}
}

func TestEqualBuildsAreSeldomBlamed(t *testing.T) {
	const trials = 20_000
	rng := rand.New(rand.NewPCG(1, 1))
	for _, oneIn := range []int{2, 4, 10} {
		blamed := 0
		for range trials {
			var c comparison
			for !c.settled() {
				c = c.withVariation(rng.IntN(oneIn) == 0, rng.IntN(oneIn) == 0)
			}
			if c.verdict == baselinePasses {
				blamed++
			}
		}
		if float64(blamed) > trials*falsePositiveRate {
			t.Errorf("one in %d runs fails on each build: %d of %d comparisons blame one", oneIn, blamed, trials)
		}
	}
}

func TestNeitherASignatureNorAnotherRunExcusesAFailure(t *testing.T) {
	f := Failure{"converged", "not-converged", "a stall"}
	var s Summary
	count := func(known, verdict string) {
		s.Count(Result{Failed: []Failure{f}, symptoms: map[Failure]symptom{f: {known: known}},
			compared: map[Failure]comparison{f: {verdict: verdict}}})
	}
	count("limit-change", baselinePasses)
	count("", baselineFails)
	count("", baselineUndecided)
	count("limit-change", baselineUndecided)
	if s.Findings() != 1 || s.Undecided() != 2 || len(s.Known) != 1 {
		t.Errorf("%v, %d undecided", s, s.Undecided())
	}
}

func TestOneFailureOfTheBaselineDoesNotExcuseMany(t *testing.T) {
	c, vary := new(causeStats).startComparison(Finding{}, true)
	for vary && !c.settled() {
		c = c.withVariation(true, false)
	}
	if c.verdict != baselinePasses {
		t.Errorf("%s: %v", c.verdict, c)
	}
}

func TestRatesAddUpOverASearch(t *testing.T) {
	r, known := causeStats{oneSided: 4}, Finding{Known: "limit-change"}
	for _, want := range []string{baselineUndecided, baselinePasses} {
		added := r.add(comparison{verdict: baselineUndecided, runs: maxVariations, testedFailures: 7})
		if next, vary := r.startComparison(known, false); added.verdict != want || next.verdict != want || vary {
			t.Errorf("%s, and %s for the next run; want %s", added.verdict, next.verdict, want)
		}
	}
}

// Each failure follows a lesser one of its stream, and the baseline has both.
func TestOnlyTheListExcusesALossOfTheDaemon(t *testing.T) {
	const listed = "R3, memory; after removal of a peer, restart"
	for _, c := range []struct {
		build, code, options string
		findings             int
	}{
		{"membershipd", "sequence-reused", listed, 0},
		{"membershipd", "sequence-reused", "R3, memory; after restart", 1},
		{"membershipd", "sequence-reused", "R3, file; after removal of a peer, restart", 1},
		{"membershipd", "acked-missing", listed, 1},
		{"membershipd", "over-limit", listed, 0},
		{"nats-server@v2.15.3", "acked-missing", listed, 0},
	} {
		for _, known := range []string{"", "batch-at-limit"} {
			r := Result{build: c.build, streamOptions: map[string]string{"S1": c.options}, compared: map[Failure]comparison{}}
			r.Run.Features = []string{"peer_remove"}
			r.fail("model-allows", "wrong-state", symptom{detail: "Stream S1 counts 2."})
			r.fail("model-allows", c.code, symptom{detail: "Stream S1 is wrong."})
			for f, s := range r.symptoms {
				s.known = known
				r.symptoms[f], r.compared[f] = s, comparison{verdict: baselineFails}
			}
			var s Summary
			counting := slices.DeleteFunc(s.Count(r), func(f Failure) bool { return Setup{}.Finding(r, f).SetAside() })
			if s.Findings() != c.findings || len(counting) != c.findings {
				t.Errorf("%+v, known as %q: %v, %v", c, known, s, counting)
			}
		}
	}
}

func TestThemesAreDealt(t *testing.T) {
	s, led := &swarm{}, map[string]int{}
	rng := rand.New(rand.NewPCG(1, 1))
	for dealt := 0; dealt < len(Features()); {
		r := recipe{Start: Start{Workloads: []string{load.JetStream}}}
		s.drawFeatures(rng, &r)
		if slices.Contains(r.Features, r.Theme) {
			led[r.Theme]++
			dealt++
		}
	}
	if len(led) != len(Features()) {
		t.Errorf("one round has these themes: %v", led)
	}
}
