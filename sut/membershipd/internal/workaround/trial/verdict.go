package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file decides whether a nats-server version needs a workaround. Each workaround has tests that reproduce its bug
// (directives.go). They must pass with the workaround on. If one then fails with it off, the workaround is needed. An
// attempt is one run of a test, and its outcome says whether the test passed and whether the workaround "acted", that
// is, increased its counter. "The table" is the list in package workaround, which records the expected result.

const (
	testTimeout = 5 * time.Minute
	// Many bugs show up as a hang. With the workaround off, a test counts as failed once it has run for slowdown times
	// its duration with the workaround on, plus grace.
	slowdown, grace = 2, 20 * time.Second
	// Some bugs are races, so a workaround counts as not needed only if its tests pass this many times without it.
	rounds = 3
)

type verdict string

const (
	needed    verdict = "needed"     // a test fails without the workaround
	assumed   verdict = "assumed"    // its unit tests pass, but no test reproduces the bug in the server
	notNeeded verdict = "not needed" // its tests pass without it
	broken    verdict = "broken"     // it lacks tests, fails them, ignores its switch or counts no action
)

type result struct {
	Name     string  `json:"name"`
	Verdict  verdict `json:"verdict"`
	Expected bool    `json:"expected"` // the verdict agrees with the table
	Why      string  `json:"why"`
}

// tryAll tries the workarounds in parallel, and prints each result as soon as it is known.
func tryAll(ctx context.Context, r *runner, workarounds []workaround.Status, parallel int,
	out *log.Logger) ([]result, error) {
	tests, err := findTests(os.DirFS("."))
	if err != nil {
		return nil, err
	}
	out.Printf("building and running the tests of %d workarounds\n", len(workarounds))
	for _, w := range workarounds {
		for _, t := range tests[w.Name] {
			if err := r.build(ctx, t.dir); err != nil {
				return nil, err
			}
		}
	}
	results := make([]result, len(workarounds))
	trials, ctx := errgroup.WithContext(ctx)
	trials.SetLimit(max(parallel, 1))
	for i, w := range workarounds {
		trials.Go(func() (err error) {
			results[i], err = try(w, tests[w.Name], func(a attempt) (outcome, error) { return r.run(ctx, a) })
			if err == nil {
				out.Printf("%-22s %-11s %s\n", w.Name, results[i].Verdict, results[i].Why)
			}
			return err
		})
	}
	return results, trials.Wait()
}

// try determines the verdict for one workaround. It first runs the tests in the workaround's default state for this
// server: off if the table says that it is not needed, and otherwise on. In the latter case it continues with
// tryWithout. Unit tests are used only for an enabled workaround that has no other tests.
func try(status workaround.Status, tests []test, run func(attempt) (outcome, error)) (result, error) {
	retired := status.State == workaround.NotNeeded
	if retired || slices.ContainsFunc(tests, func(t test) bool { return !t.unit }) {
		tests = slices.DeleteFunc(slices.Clone(tests), func(t test) bool { return t.unit })
	}
	if len(tests) == 0 {
		return result{Name: status.Name, Verdict: broken, Why: "no test shows its bug"}, nil
	}
	var acted bool
	var offAttempts []attempt
	for _, t := range tests {
		got, err := run(attempt{workaround: status.Name, test: t, off: retired, timeout: testTimeout})
		switch {
		case !got.passed && retired:
			return result{Name: status.Name, Verdict: needed,
				Why: t.name + " fails, but the table has the bug fixed in " + status.FixedIn}, err
		case !got.passed || err != nil:
			return result{Name: status.Name, Verdict: broken,
				Why: t.name + " does not pass with it"}, err
		}
		acted = acted || got.acted
		offAttempts = append(offAttempts,
			attempt{workaround: status.Name, test: t, off: true, timeout: slowdown*got.took + grace})
	}
	if retired {
		return result{Name: status.Name, Verdict: notNeeded, Expected: true,
			Why: "it is off since " + status.FixedIn}, nil
	}
	return tryWithout(status, offAttempts, acted, run)
}

// tryWithout runs the attempts, which have the workaround off, until one fails. acted says whether the
// workaround counted an action in the earlier runs.
func tryWithout(status workaround.Status, attempts []attempt, acted bool,
	run func(attempt) (outcome, error)) (result, error) {
	for _, offAttempt := range slices.Repeat(attempts, rounds) {
		got, err := run(offAttempt)
		switch {
		case err != nil:
			return result{}, err
		case got.acted:
			return result{Name: status.Name, Verdict: broken, Why: "it acts while it is off"}, nil
		case got.passed: // try the next attempt
		case !acted: // the test needs the workaround, yet its counter stayed at 0 while it was on
			return result{Name: status.Name, Verdict: broken, Why: "it counts no action"}, nil
		case offAttempt.test.unit:
			return result{Name: status.Name, Verdict: assumed, Expected: true,
				Why: offAttempt.test.name + " tests only its mechanism"}, nil
		default:
			return result{Name: status.Name, Verdict: needed, Expected: true,
				Why: offAttempt.test.name + " fails without it"}, nil
		}
	}
	// The tests pass without the workaround. That is expected if the table knows of the fix, in which case Kept says
	// why the workaround stays on regardless.
	if status.Fixed(server.VERSION) {
		return result{Name: status.Name, Verdict: notNeeded, Expected: true, Why: "it stays on. " + status.Kept}, nil
	}
	return result{Name: status.Name, Verdict: notNeeded,
		Why: fmt.Sprintf("if the server's source has the fix, give its row FixedIn: %q",
			server.VERSION)}, nil
}
