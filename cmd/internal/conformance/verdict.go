package main

import (
	"maps"
	"slices"
	"strings"
)

// After a failure, both sides get at least minTries. They get up to maxTries while a verdict is red.
const (
	minTries = 3
	maxTries = 8
)

// A verdict compares the two sides for one test or subtest. CONFORMANCE.md explains each.
type verdict string

const (
	passed       verdict = "passed"
	skipped      verdict = "skipped"
	expected     verdict = "expected"
	flaky        verdict = "flaky"
	bothFail     verdict = "both-fail"
	controlFails verdict = "control-fails"
	differs      verdict = "differs"
	stale        verdict = "stale"
	crashed      verdict = "crashed"
)

var verdicts = []verdict{passed, skipped, expected, flaky, bothFail, controlFails, differs, stale, crashed}

func (v verdict) red() bool { return v == differs || v == stale || v == crashed }

// A tally counts the outcomes of a test on one side. In the remaining tries, its parent did not reach it.
type tally struct {
	Passed   int      `json:"passed"`
	Failed   int      `json:"failed"`
	Skipped  int      `json:"skipped"`
	Expected int      `json:"failed_as_expected"` // not counted in Failed
	Messages []string `json:"messages,omitempty"` // of the other failures, and of skips
}

type result struct {
	Test       string  `json:"test"`
	Verdict    verdict `json:"verdict"`
	Replicated bool    `json:"replicated"` // streams got three replicas where the test asked for one
	Tries      int     `json:"tries"`
	Daemon     tally   `json:"daemon"`
	Control    tally   `json:"control"`
	Reason     string  `json:"reason,omitempty"` // from the manual, or of a crash
}

func count(name string, tries []try, d difference) (t tally) {
	for _, try := range tries {
		switch o := try.outcomes[name]; {
		case o.status == pass:
			t.Passed++
		case o.status == fail && d.explains(o.messages):
			t.Expected++
		case o.status == fail:
			t.Failed, t.Messages = t.Failed+1, append(t.Messages, o.messages...)
		case o.status == skip:
			t.Skipped, t.Messages = t.Skipped+1, append(t.Messages, o.messages...)
		}
	}
	t.Messages = slices.Compact(t.Messages)
	return t
}

// decide holds the rules. listed says that the manual expects a difference.
func decide(daemon, control tally, listed bool) verdict {
	tolerated := 1 // a rare race need not show on the control
	if control.Failed > 0 {
		tolerated = control.Failed + 2
	}
	switch {
	case listed && (daemon.Passed > 0 || control.Passed == 0):
		return stale
	case control.Passed > 0 && daemon.Passed+daemon.Expected == 0, daemon.Failed > tolerated,
		daemon.Failed > 0 && control.Skipped > 0:
		return differs
	case daemon.Passed == 0 && control.Passed == 0 && daemon.Failed+control.Failed == 0:
		return skipped
	case daemon.Passed == 0 && control.Passed == 0:
		return bothFail
	case control.Passed == 0:
		return controlFails
	case daemon.Failed+control.Failed > 0:
		return flaky
	case listed:
		return expected
	}
	return passed
}

// judge compares the tries of the top-level test with that name. Its own result comes first.
func judge(top string, daemon, control []try, listed differences) (results []result) {
	names := map[string]bool{top: true}
	for _, try := range slices.Concat(daemon, control) {
		for name := range try.outcomes {
			names[name] = true
		}
	}
	for name := range listed {
		if strings.HasPrefix(name, top+"/") {
			names[name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		d, isListed := listed[name]
		r := result{Test: name, Tries: len(daemon), Reason: d.reason,
			Daemon: count(name, daemon, d), Control: count(name, control, difference{})}
		r.Verdict = decide(r.Daemon, r.Control, isListed)
		results = append(results, r)
	}
	for _, try := range daemon {
		if try.crash != "" {
			results[0].Verdict, results[0].Reason = crashed, try.crash
		}
	}
	return results
}

// A trier runs a top-level test once on both sides.
type trier func(replicate bool) (daemon, control try, err error)

// repeat tries a test until its verdicts stand.
func repeat(top string, run trier, replicate bool, listed differences) ([]result, error) {
	var daemon, control []try
	for {
		d, c, err := run(replicate)
		if err != nil {
			return nil, err
		}
		daemon, control = append(daemon, d), append(control, c)
		results := judge(top, daemon, control, listed)
		wanted := 1
		for i, r := range results {
			results[i].Replicated = replicate
			if r.Verdict == differs {
				wanted = maxTries
			} else if r.Daemon.Failed+r.Control.Failed > 0 {
				wanted = max(wanted, minTries)
			}
		}
		if len(daemon) >= wanted {
			return results, nil
		}
	}
}

// compare runs and judges a test. Subtests that the control never passes with three replicas may expect
// one, so they are judged as they were written.
func compare(top string, run trier, replicate bool, listed differences) ([]result, error) {
	unfit := func(r result) bool { return r.Control.Passed+r.Control.Skipped == 0 && r.Verdict != crashed }
	results, err := repeat(top, run, replicate, listed)
	if err != nil || !replicate || !slices.ContainsFunc(results, unfit) {
		return results, err
	}
	asWritten, err := repeat(top, run, false, listed)
	for _, r := range asWritten {
		switch i := slices.IndexFunc(results, func(first result) bool { return first.Test == r.Test }); {
		case i < 0:
			results = append(results, r)
		case unfit(results[i]), r.Verdict.red():
			results[i] = r
		}
	}
	return results, err
}
