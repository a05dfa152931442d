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
func try(w workaround.Status, tests []test, run func(attempt) (outcome, error)) (result, error) {
	retired := w.State == workaround.NotNeeded
	if retired || slices.ContainsFunc(tests, func(t test) bool { return !t.unit }) {
		tests = slices.DeleteFunc(slices.Clone(tests), func(t test) bool { return t.unit })
	}
	if len(tests) == 0 {
		return result{w.Name, broken, false, "no test shows its bug"}, nil
	}
	var acted bool
	var without []attempt
	for _, t := range tests {
		o, err := run(attempt{w.Name, t, retired, testTimeout})
		switch {
		case !o.passed && retired:
			return result{w.Name, needed, false, t.name + " fails, but the table has the bug fixed in " + w.FixedIn}, err
		case !o.passed || err != nil:
			return result{w.Name, broken, false, t.name + " does not pass with it"}, err
		}
		acted = acted || o.acted
		without = append(without, attempt{w.Name, t, true, slowdown*o.took + grace})
	}
	if retired {
		return result{w.Name, notNeeded, true, "it is off since " + w.FixedIn}, nil
	}
	return tryWithout(w, without, acted, run)
}

// tryWithout runs the attempts, which have the workaround off, until one fails. acted says whether the
// workaround counted an action in the earlier runs.
func tryWithout(w workaround.Status, attempts []attempt, acted bool,
	run func(attempt) (outcome, error)) (result, error) {
	for _, a := range slices.Repeat(attempts, rounds) {
		o, err := run(a)
		switch {
		case err != nil:
			return result{}, err
		case o.acted:
			return result{w.Name, broken, false, "it acts while it is off"}, nil
		case o.passed:
		case !acted:
			return result{w.Name, broken, false, "it counts no action"}, nil
		case a.test.unit:
			return result{w.Name, assumed, true, a.test.name + " tests only its mechanism"}, nil
		default:
			return result{w.Name, needed, true, a.test.name + " fails without it"}, nil
		}
	}
	if w.Fixed(server.VERSION) {
		return result{w.Name, notNeeded, true, "it stays on. " + w.Kept}, nil
	}
	return result{w.Name, notNeeded, false, fmt.Sprintf("if the server's source has the fix, give its row FixedIn: %q",
		server.VERSION)}, nil
}
