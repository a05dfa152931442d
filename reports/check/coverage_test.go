package check_test

import (
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// example has a method for each checker that the generated histories of world_test.go do not serve.
// The method stands in the checker's own test file, and returns a claim with a history that passes.
type example struct{}

type passing struct {
	claim   check.Checker
	history history.History
}

func examples() (all []passing) {
	methods := reflect.ValueOf(example{})
	for i := range methods.NumMethod() {
		c, h := methods.Method(i).Interface().(func() (check.Checker, history.History))()
		all = append(all, passing{c, h})
	}
	return all
}

func TestExamplesPassAndTheirCorruptionsAreDetected(t *testing.T) {
	t.Parallel()
	applied := map[string]bool{} // a checker may need several examples
	defer func() {
		for name, ok := range applied {
			if !ok {
				t.Errorf("the corruption %s applies to no example", name)
			}
		}
	}()
	for _, x := range examples() {
		if r := check.Judge(x.claim, &x.history); r.Verdict != check.Pass {
			t.Errorf("%s: %s: %s", x.claim.Name(), r.Verdict, r.Reason)
		}
		for seed := range uint64(10) {
			for _, s := range check.RunSelfTests(check.Of(x.claim), &x.history, seed) {
				name := x.claim.Name() + "/" + s.Corruption.Name
				if applied[name] = applied[name] || s.Applied; s.Applied && !s.Detected {
					t.Errorf("%s: %s (%s) gives %q", x.claim.Name(), s.Corruption.Name, s.Note, s.Result.Code)
				}
			}
		}
	}
}

// Several workloads may read the same target back, as they do with the audit trail.
func TestCorruptionsAreDetectedAfterSeveralReadBacks(t *testing.T) {
	t.Parallel()
	all := examples()
	for seed := range 3 {
		w := rapid.Custom(drawWorld).Example(seed)
		for _, c := range goodClaims() {
			all = append(all, passing{c, w.h})
		}
	}
	for _, x := range all {
		if check.Judge(x.claim, &x.history).Verdict != check.Pass {
			continue // a generated history may have too little for a claim
		}
		h := x.history
		h.Items, h.Drains = slices.Repeat(h.Items, 4), slices.Repeat(h.Drains, 4)
		for _, s := range check.RunSelfTests(check.Of(x.claim), &h, 1) {
			if s.Applied && !s.Detected {
				t.Errorf("%s: %s (%s) gives %q", x.claim.Name(), s.Corruption.Name, s.Note, s.Result.Code)
			}
		}
	}
}

// TestEveryCheckerHasCorruptions demands, of each checker, an example or a claim that passes on every
// generated history, and corruptions of it that the checker must call a failure. The test above and
// TestGoodHistoriesPass show that they apply and are detected.
func TestEveryCheckerHasCorruptions(t *testing.T) {
	t.Parallel()
	neverFails := []string{"preconditions"} // it only says whether there is enough to judge
	good := goodClaims()
	for _, x := range examples() {
		good = append(good, x.claim)
	}
	for _, name := range check.Names() {
		want := check.Fail
		if slices.Contains(neverFails, name) {
			want = check.Inconclusive
		}
		claims, telling := 0, 0
		for _, c := range good {
			if c.Name() != name {
				continue
			}
			claims++
			names := map[string]bool{}
			for _, k := range check.Corruptions(c) {
				if names[k.Name] {
					t.Errorf("%s has two corruptions %s", name, k.Name)
				}
				names[k.Name] = true
				if k.Verdict == want && k.Code != check.CodeBadClock {
					telling++
				}
			}
		}
		if claims == 0 || telling == 0 {
			t.Errorf("%s: %d claims in examples and goodClaims, with %d corruptions that must end in %s; both are needed", name,
				claims, telling, want)
		}
	}
}
