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
	testLimit = 5 * time.Minute
	// Many bugs show as an endless wait. Without its workaround, a test has failed once it takes slowdown times as
	// long as with it, and grace more.
	slowdown, grace = 2, 20 * time.Second
	// Some bugs are races. A workaround is not needed only if its tests pass so often without it.
	rounds = 3
)

type verdict string

const (
	needed    verdict = "needed"
	assumed   verdict = "assumed" // it works, but no test provokes its bug in the server
	notNeeded verdict = "not needed"
	broken    verdict = "broken"
)

type result struct {
	Name     string  `json:"name"`
	Verdict  verdict `json:"verdict"`
	Expected bool    `json:"expected"` // by the table
	Why      string  `json:"why"`
}

// tryAll prints each result as soon as it has it.
func tryAll(ctx context.Context, r *runner, rows []workaround.Status, parallel int, out *log.Logger) ([]result, error) {
	tests, err := findTests(os.DirFS("."))
	if err != nil {
		return nil, err
	}
	out.Printf("building and running the tests of %d workarounds\n", len(rows))
	for _, w := range rows {
		for _, t := range tests[w.Name] {
			if err := r.build(ctx, t.dir); err != nil {
				return nil, err
			}
		}
	}
	results := make([]result, len(rows))
	trials, ctx := errgroup.WithContext(ctx)
	trials.SetLimit(max(parallel, 1))
	for i, w := range rows {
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

// try first runs the tests with the workaround as the table has it for this server.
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
		o, err := run(attempt{w.Name, t, retired, testLimit})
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

func tryWithout(w workaround.Status, all []attempt, acted bool, run func(attempt) (outcome, error)) (result, error) {
	for _, a := range slices.Repeat(all, rounds) {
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
