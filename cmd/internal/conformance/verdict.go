package main

import (
	"maps"
	"slices"
	"strings"
)

// This file decides each test's verdict. Most nats.go tests were written for a single server, and some are racy on
// any cluster, so one failure proves little. After a failure the test is rerun on both sides, and membershipd's
// failure count is compared with the control's.
//
// The two sides are membershipd (the daemon) and plain nats-server (the control). An attempt is one run of a top-level
// test on one side, with an outcome for the test and each subtest. A test is "listed" if differencesFile says that it
// fails on membershipd with a certain message.

// After an unexpected failure, a test gets at least minTries attempts, and up to maxTries while a verdict is "differs".
const (
	minTries = 3
	maxTries = 8
)

// verdict is the result of comparing the two sides for one test or subtest.
type verdict string

const (
	passed       verdict = "passed"        // passes on both sides
	skipped      verdict = "skipped"       // needs a setup that the clusters lack, or nats.go skips it
	expected     verdict = "expected"      // fails on membershipd as differencesFile says
	flaky        verdict = "flaky"         // passes on both sides, but not in every attempt
	bothFail     verdict = "both-fail"     // passes on neither side
	controlFails verdict = "control-fails" // passes only on membershipd
	differs      verdict = "differs"       // does clearly worse on membershipd than on the control; see decide
	stale        verdict = "stale"         // is listed, but passes on membershipd or never on the control
	crashed      verdict = "crashed"       // a daemon exited by itself or with an error, in any attempt
)

var verdicts = []verdict{passed, skipped, expected, flaky, bothFail, controlFails, differs, stale, crashed}

func (v verdict) failsRun() bool { return v == differs || v == stale || v == crashed }

// tally counts a test's outcomes on one side. Attempts in which a subtest was never reached are not counted.
type tally struct {
	Passed   int      `json:"passed"`
	Failed   int      `json:"failed"`
	Skipped  int      `json:"skipped"`
	Expected int      `json:"failed_as_expected"` // not counted in Failed
	Messages []string `json:"messages,omitempty"` // from unexpected failures and skips
}

type result struct {
	Test       string  `json:"test"`
	Verdict    verdict `json:"verdict"`
	Replicated bool    `json:"replicated"` // streams got three replicas where the test asked for one
	Tries      int     `json:"tries"`
	Daemon     tally   `json:"daemon"`
	Control    tally   `json:"control"`
	Reason     string  `json:"reason,omitempty"` // from differencesFile, or a description of the crash
}

// count tallies the named test's outcomes. d is the test's entry in differencesFile, or zero; failures with the message
// that d gives count as expected.
func count(name string, attempts []attempt, d difference) (t tally) {
	for _, attempt := range attempts {
		switch o := attempt.outcomes[name]; {
		case o.status == pass:
			t.Passed++
		case o.status == fail && d.explains(o.messages):
			t.Expected++
		case o.status == fail:
			t.Failed++
			t.Messages = append(t.Messages, o.messages...)
		case o.status == skip:
			t.Skipped++
			t.Messages = append(t.Messages, o.messages...)
		}
	}
	t.Messages = slices.Compact(t.Messages)
	return t
}

// decide returns the verdict for a test's tallies. listed reports whether the test is listed as an expected
// difference.
func decide(daemon, control tally, listed bool) verdict {
	// tolerated is how many unexpected failures membershipd may have: one if the control never failed, and otherwise two
	// more than the control. With 3 failures on the control, 5 are "flaky" and 6 are "differs".
	tolerated := 1 // a rare race need not show on the control
	if control.Failed > 0 {
		tolerated = control.Failed + 2
	}
	passesOnlyOnControl := control.Passed > 0 && daemon.Passed+daemon.Expected == 0
	failsWhereControlSkips := daemon.Failed > 0 && control.Skipped > 0
	switch {
	case listed && (daemon.Passed > 0 || control.Passed == 0):
		return stale
	case passesOnlyOnControl, failsWhereControlSkips, daemon.Failed > tolerated:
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

// compareAttempts returns a result for the top-level test named top, followed by one for each of its subtests.
func compareAttempts(top string, daemon, control []attempt, listed differences) (results []result) {
	names := map[string]bool{top: true}
	for _, attempt := range slices.Concat(daemon, control) {
		for name := range attempt.outcomes {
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
	// A crash is charged to the top-level test, whose name sorts first.
	for _, attempt := range daemon {
		if attempt.crash != "" {
			results[0].Verdict, results[0].Reason = crashed, attempt.crash
		}
	}
	return results
}

// attemptFunc runs a top-level test once on both sides. With replicate, streams get three replicas.
type attemptFunc func(replicate bool) (daemon, control attempt, err error)

// runUntilDecided runs a test once, and reruns it after failures as minTries and maxTries require.
func runUntilDecided(top string, run attemptFunc, replicate bool, listed differences) ([]result, error) {
	var daemon, control []attempt
	for {
		d, c, err := run(replicate)
		if err != nil {
			return nil, err
		}
		daemon, control = append(daemon, d), append(control, c)
		results := compareAttempts(top, daemon, control, listed)
		wantedTries := 1
		for i, r := range results {
			results[i].Replicated = replicate
			if r.Verdict == differs {
				wantedTries = maxTries
			} else if r.Daemon.Failed+r.Control.Failed > 0 {
				wantedTries = max(wantedTries, minTries)
			}
		}
		if len(daemon) >= wantedTries {
			return results, nil
		}
	}
}

// compare runs a test and returns its results.
//
// A subtest that never passes on the control with three replicas may assume a single replica. The whole test is then
// rerun with the replica counts that it asks for. The rerun's result replaces the first result for such a subtest, and
// for any other subtest whose verdict in the rerun fails the run.
func compare(top string, run attemptFunc, replicate bool, listed differences) ([]result, error) {
	controlNeverPassed := func(r result) bool { return r.Control.Passed+r.Control.Skipped == 0 && r.Verdict != crashed }
	results, err := runUntilDecided(top, run, replicate, listed)
	if err != nil || !replicate || !slices.ContainsFunc(results, controlNeverPassed) {
		return results, err
	}
	asWritten, err := runUntilDecided(top, run, false, listed) // without added replicas
	for _, r := range asWritten {
		switch i := slices.IndexFunc(results, func(first result) bool { return first.Test == r.Test }); {
		case i < 0:
			results = append(results, r)
		case controlNeverPassed(results[i]), r.Verdict.failsRun():
			results[i] = r
		}
	}
	return results, err
}
