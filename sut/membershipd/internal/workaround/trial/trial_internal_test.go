package main

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

func TestEveryWorkaroundHasATest(t *testing.T) {
	t.Parallel()
	tests, err := findTests(os.DirFS("../../../../.."))
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range workaround.Defaults() {
		if len(tests[w.Name]) == 0 {
			t.Errorf("no test has the line //workaround:test %s", w.Name)
		}
	}
}

func TestDirectives(t *testing.T) {
	t.Parallel()
	for line, want := range map[string][]test{
		"test ack-wait":     {{"sut/p", "TestX", false}},
		"unit ack-wait a b": {{"sut/p", "TestX/a_b", true}},
		"test ack-waits":    nil,
		"tests ack-wait":    nil,
	} {
		source := "package p\n\n//workaround:" + line + "\nfunc TestX()"
		got, err := findTests(fstest.MapFS{"sut/p/p_test.go": {Data: []byte(source)}})
		if !slices.Equal(got["ack-wait"], want) || (err != nil) != (want == nil) {
			t.Errorf("%s: got %v, %v", line, got, err)
		}
	}
}

func TestVerdicts(t *testing.T) {
	t.Parallel()
	acts, passes, fails := outcome{passed: true, acted: true}, outcome{passed: true}, outcome{}
	on, retired := workaround.Status{State: workaround.Enabled}, workaround.Status{State: workaround.NotNeeded}
	kept, keptLater := on, on
	kept.FixedIn, kept.Kept = "2.0.0", "why"
	keptLater.FixedIn, keptLater.Kept = "9.0.0", "why"
	for name, c := range map[string]struct {
		row      workaround.Status
		unit     bool
		runs     []outcome
		want     verdict
		expected bool
	}{
		"the bug shows":             {on, false, []outcome{acts, fails}, needed, true},
		"a race shows late":         {on, false, []outcome{acts, passes, passes, fails}, needed, true},
		"only a unit test":          {on, true, []outcome{acts, fails}, assumed, true},
		"it does not help":          {on, false, []outcome{fails}, broken, false},
		"no counter":                {on, false, []outcome{passes, fails}, broken, false},
		"no switch":                 {on, false, []outcome{acts, acts}, broken, false},
		"newly fixed":               {on, false, []outcome{passes, passes, passes, passes}, notNeeded, false},
		"kept":                      {kept, false, []outcome{acts, passes, passes, passes}, notNeeded, true},
		"kept, and not yet fixed":   {keptLater, false, []outcome{acts, passes, passes, passes}, notNeeded, false},
		"retired":                   {retired, false, []outcome{passes}, notNeeded, true},
		"retired too early":         {retired, false, []outcome{fails}, needed, false},
		"retired without any proof": {retired, true, nil, broken, false},
	} {
		got, err := try(c.row, []test{{unit: c.unit}}, func(attempt) (o outcome, _ error) {
			o, c.runs = c.runs[0], c.runs[1:]
			return o, nil
		})
		if err != nil || got.Verdict != c.want || got.Expected != c.expected || len(c.runs) > 0 {
			t.Errorf("%s: got %+v, %v, with %d runs left", name, got, err, len(c.runs))
		}
	}
}
