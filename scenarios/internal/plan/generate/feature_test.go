package generate

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestFeaturesAreConsistent(t *testing.T) {
	known := map[string]bool{}
	for _, f := range Features() {
		if known[f.Name] || f.Doc == "" {
			t.Errorf("%s is listed twice, or has no description", f.Name)
		}
		known[f.Name] = true
		// The oldest release that has a feature must have all that comes with it.
		oldest := f.Since
		if oldest == "" {
			oldest = "v2.9.0"
		}
		if err := Check([]string{f.Name}, oldest); err != nil {
			t.Errorf("%s: %v", f.Name, err)
		}
	}
	for _, a := range areas() {
		for _, op := range a.operations {
			if op.feature != "" && !known[op.feature] || op.weight < 1 {
				t.Errorf("the operation %q can never be drawn", op.name)
			}
		}
	}
}

func TestAReleaseGetsOnlyItsFeatures(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 50 {
		if err := Check(PickFeatures(rng, "v2.9.25"), "v2.9.25"); err != nil {
			t.Fatal(err)
		}
	}
	if err := Check([]string{"msg_ttl"}, "v2.10.29"); err == nil || !strings.Contains(err.Error(), "v2.11.0 or later") {
		t.Errorf("msg_ttl on v2.10.29: %v", err)
	}
}

func TestDrawsAreSparseAndYetHaveEveryPair(t *testing.T) {
	const draws = 1000
	rng, pairs := rand.New(rand.NewPCG(1, 1)), map[[2]string]int{}
	var sizes []int
	for range draws {
		names := PickFeatures(rng, "")
		sizes = append(sizes, len(names))
		for i, a := range names {
			for _, b := range names[i+1:] {
				pairs[[2]string{a, b}]++
			}
		}
	}
	slices.Sort(sizes)
	if median, all := sizes[draws/2], len(Features()); median > all/5 {
		t.Errorf("the median draw has %d of %d features", median, all)
	}
	usual := slices.DeleteFunc(Features(), func(f Feature) bool { return f.Weight > 0 && f.Weight < 1 })
	for i, a := range usual {
		for _, b := range usual[i+1:] {
			if pairs[[2]string{a.Name, b.Name}] == 0 {
				t.Errorf("none of %d draws has %s with %s", draws, a.Name, b.Name)
			}
		}
	}
	t.Logf("of %d features, draws have %d, %d and %d (quartiles)", len(Features()), sizes[draws/4], sizes[draws/2],
		sizes[draws*3/4])
}
