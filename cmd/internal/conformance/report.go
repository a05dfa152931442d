package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// This file sums up a conformance run, which shows whether clients can tell membershipd from plain nats-server. Each
// nats.go test has run on membershipd (the daemon) and on nats-server (the control), and has a verdict (verdict.go).

// A full run fails with fewer passes than these, since it would prove too little. Subtests count as tests.
const (
	minPassed     = 900
	minReplicated = 850 // passed with three replicas
)

// maxPerVerdict limits the number of tests with inconclusive verdicts, so that they cannot hide a regression.
var maxPerVerdict = map[verdict]int{skipped: 50, flaky: 20, bothFail: 15, controlFails: 5}

// Exit codes.
const (
	exitPass        = 0
	exitFail        = 1 // a test's verdict fails the run
	exitError       = 2 // the run is incomplete, or proves too little
	exitInterrupted = 130
)

type report struct {
	Client     string          `json:"nats_go"`
	Server     string          `json:"nats_server"`
	Run        string          `json:"run,omitempty"` // the pattern that selected the tests
	Counts     map[verdict]int `json:"counts"`
	Replicated int             `json:"passed_replicated"`
	Errors     []string        `json:"errors,omitempty"`
	ExitCode   int             `json:"exit_code"`
	Results    []result        `json:"results"`
}

// conclude sorts and counts the results, checks the limits, and sets the exit code. listed holds the tests that are
// documented to differ. An entry for a test that no longer exists is reported as stale.
func (r *report) conclude(listed differences) {
	fullRun := r.Run == "" && len(r.Errors) == 0
	for name := range listed {
		if fullRun && !slices.ContainsFunc(r.Results, func(r result) bool { return r.Test == name }) {
			r.Results = append(r.Results, result{Test: name, Verdict: stale, Reason: "nats.go has no such test"})
		}
	}
	slices.SortFunc(r.Results, func(a, b result) int { return strings.Compare(a.Test, b.Test) })
	r.Counts = map[verdict]int{}
	for _, result := range r.Results {
		r.Counts[result.Verdict]++
		if result.Verdict == passed && result.Replicated {
			r.Replicated++
		}
		if result.Verdict.failsRun() {
			r.ExitCode = exitFail
		}
	}
	if fullRun && (r.Counts[passed] < minPassed || r.Replicated < minReplicated) {
		r.Errors = append(r.Errors, fmt.Sprintf("too few tests passed: a whole run needs %d, and %d with three replicas",
			minPassed, minReplicated))
	}
	if !slices.ContainsFunc(r.Results, func(r result) bool { return r.Control.Passed > 0 }) {
		r.Errors = append(r.Errors, "no test passed on the control, so nothing was compared")
	}
	for _, v := range verdicts {
		if limit, bounded := maxPerVerdict[v]; bounded && r.Counts[v] > limit {
			r.Errors = append(r.Errors, fmt.Sprintf("%d tests are %s, and at most %d may be", r.Counts[v], v, limit))
		}
	}
	if len(r.Errors) > 0 && r.ExitCode == exitPass {
		r.ExitCode = exitError
	}
}

// String lists every test that did not pass, ending with those that fail the run, followed by the totals.
func (r *report) String() string {
	var b strings.Builder
	for _, v := range verdicts {
		for _, result := range r.Results {
			if result.Verdict == v && v != passed {
				fmt.Fprintf(&b, "%-13s %s\n%s", v, result.Test, result.details())
			}
		}
	}
	fmt.Fprintf(&b, "\nnats.go %s, nats-server %s: %s\n", r.Client, r.Server, summary(r.Results))
	for _, e := range r.Errors {
		fmt.Fprintf(&b, "error: %s\n", e)
	}
	return b.String()
}

func (r result) details() (text string) {
	const indent = "                "
	if r.Reason != "" {
		text = indent + r.Reason + "\n"
	}
	// cmp.Or picks the first message, here and below.
	if r.Verdict == skipped {
		return indent + cmp.Or(cmp.Or(r.Control.Messages...), "upstream skips it without a reason") + "\n"
	}
	if r.Verdict == expected { // a listed difference, which its reason explains
		return text
	}
	side := func(name string, t tally) string {
		line := fmt.Sprintf("%s passed %d of %d: %.200s", name, t.Passed, r.Tries, cmp.Or(t.Messages...))
		return indent + strings.TrimSuffix(line, ": ") + "\n"
	}
	return text + side("daemon", r.Daemon) + side("control", r.Control)
}

// summary returns the verdict counts, such as "12 passed, 1 flaky".
func summary(results []result) string {
	var parts []string
	for _, v := range verdicts {
		if n := len(slices.DeleteFunc(slices.Clone(results), func(r result) bool { return r.Verdict != v })); n > 0 {
			parts = append(parts, fmt.Sprint(n, " ", v))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), "no results")
}
