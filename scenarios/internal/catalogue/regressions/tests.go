package regressions

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file implements the scenario that runs the daemon's Go tests. The tests say something about the binary under
// test only if they run on its source. So the source tree is built before and after the tests, and must give a
// binary with the same digest both times.
//
// An entry (table.go) ties one fixed bug to one test. The scenario records each test's result in the run's history
// with r.Measure, and each claim checks such a measurement with check.Measured. A failed test also records when it ran
// (check.FigureWaits; see stalls.go), so that a timeout on a stalled machine is not blamed on the daemon.

// Tests is the name of the scenario that runs the Go tests of every package in the daemon. A fix with a Go test is
// therefore covered even without an entry. An entry adds a claim for the test, so that deleting or skipping the
// test is noticed.
const Tests = "regressions-tests"

// A testEntry is an entry that is checked by a Go test, because the bug needs exact timing, or files that no
// request can produce.
type testEntry struct {
	Entry

	test
}

func (e testEntry) claims() []string { return []string{e.Name} }

// availableOn returns the entries whose tests exist on the operating system goos.
func availableOn(goos string, all []testEntry) []testEntry {
	return slices.DeleteFunc(slices.Clone(all), func(e testEntry) bool {
		return goos != "linux" && slices.Contains(linuxOnlyEntries, e.Name)
	})
}

// allTestsClaim is the ID of the claim that all tests pass, including those without an entry.
const allTestsClaim = "all-tests"

// Prefixes of measurement names, and names of figures.
const (
	packagePrefix = "package "
	sourcePrefix  = "source of "
	passed        = "passed"
	skipped       = "skipped"
	changed       = "changed"
)

// measurement returns the name of the entry's measurement. Names are matched by prefix, so the brackets keep one
// entry's name from matching another's.
func (e testEntry) measurement() string { return "the test [" + e.Name + "]" }

// A testRun holds the parameters of the scenario [Tests].
type testRun struct {
	entries []testEntry
	// disabledWorkaround names one of the daemon's fixes for a nats-server bug. If it is set, only the first entry's
	// test runs, with that fix turned off.
	disabledWorkaround string
}

func (t testRun) scenario() engine.Scenario {
	load := engine.Normal
	if t.disabledWorkaround == "" { // the full set of tests runs without other scenarios in parallel
		load = engine.Exclusive
	}
	return engine.Scenario{
		Name: Tests, Family: Family, Only: cluster.Membershipd, Seconds: 510, Load: load,
		Mode: engine.Mode{NoCluster: true},
		Doc:  "membershipd's Go tests run on the source that this binary was built from: no fixed bug has returned",
		Steps: func(*engine.Plan) []engine.Step {
			return []engine.Step{recordEntries(availableOn(runtime.GOOS, t.entries)), engine.Do("compile the tests", t.run)}
		},
		Claims: t.claims,
	}
}

func (t testRun) claims(r *engine.Run) (cs []reports.Claim) {
	passes := func(name string) check.Measured {
		return check.Measured{Names: []string{name}, Bounds: []check.Bound{check.Exactly(check.FigureFailed, 0)}}
	}
	for _, e := range t.entries {
		cs = append(cs, engine.Claim(e.Name, fmt.Sprintf("%s Checked by the Go test %s, run on the binary's source.", e.Doc,
			e.test), passes(e.measurement())))
	}
	// keepRecorded drops the entries that the run did not list, so that a later release can check a stored run.
	return append(keepRecorded(r, cs),
		engine.Claim(allTestsClaim, "The Go tests of each package in the binary pass.", passes(packagePrefix)),
		engine.Claim("same-source",
			"Before and after the tests, the source tree builds a binary with the same digest as the binary under test.",
			check.Measured{Names: []string{sourcePrefix + r.Build.Digest}, Needs: []check.Bound{check.Exactly(changed, 0)}}))
}

// ErrSourceMismatch means that the source tree does not build the binary under test, so its Go tests say nothing about
// that binary.
var ErrSourceMismatch = errors.New("the source tree does not build the binary under test")

func (t testRun) run(ctx context.Context, r *engine.Run) error {
	source := program.Options{Source: r.Settings.Source}
	before, env, err := program.SourceOf(ctx, r.Build, source) // rebuilds the binary from the source tree
	if err != nil {
		return err
	}
	if before.Digest != r.Build.Digest {
		return ErrSourceMismatch
	}
	g := goCommand{tree: before.Source, env: env}
	args, err := t.arguments(ctx, &g)
	if err != nil {
		return err
	}
	err = g.test(ctx, args, func(p packageResult) error {
		// Each finished package becomes a step of the run.
		return r.Play(ctx, engine.Do("tested "+p.dir, func(context.Context, *engine.Run) error { return t.record(r, p) }))
	})
	if err != nil {
		return err
	}
	after, _, err := program.SourceOf(ctx, r.Build, source)
	if err != nil {
		return err
	}
	r.Measure(sourcePrefix+before.Digest, "afterwards it gave "+after.Digest,
		map[string]any{changed: after.Digest != before.Digest})
	return nil
}

// limit returns the timeout for one package's tests.
func (t testRun) limit() time.Duration {
	if t.disabledWorkaround != "" {
		return 5 * time.Minute // many bugs show as a wait that times out after two minutes
	}
	return 15 * time.Minute
}

// arguments returns the arguments for 'go test', and adds the disabled workaround, if any, to g's environment.
// Packages and tests run in parallel, because most tests spend more time waiting than computing.
func (t testRun) arguments(ctx context.Context, g *goCommand) ([]string, error) {
	timeout := "-timeout=" + t.limit().String()
	if t.disabledWorkaround != "" {
		only := t.entries[0].test
		g.env = append(g.env, "WORKAROUND_OFF="+t.disabledWorkaround)
		// The daemon reads WORKAROUND_OFF only with the tag "trial". -run needs anchors around each level of a
		// subtest.
		return []string{"-tags=long,trial", timeout, "./" + only.dir,
			"-run=^" + strings.ReplaceAll(regexp.QuoteMeta(only.name), "/", "$/^") + "$"}, nil
	}
	packages, err := g.packagesOf(ctx, "./cmd/membershipd")
	// A black-box test may be in a package that the daemon does not import.
	for _, e := range t.entries {
		if !slices.Contains(packages, module+e.dir) {
			packages = append(packages, module+e.dir)
		}
	}
	slices.Reverse(packages) // top-level packages first: their tests start clusters and take longest
	return append([]string{"-tags=long", timeout, "-p=4", "-parallel=4",
		"-skip=^(" + strings.Join(excludedTests, "|") + ")$"}, packages...), err
}

// record records the measurements for a package and its entries, and saves the output of a failed package. A test
// that did not run gets no measurement, which makes its claim inconclusive.
func (t testRun) record(r *engine.Run, p packageResult) error {
	log := strings.ReplaceAll(p.dir, "/", "-") + ".log"
	logHint := ""
	if p.outcome == fail {
		logHint = "; see " + filepath.Join(filepath.Base(r.LogDir()), log)
		if err := os.WriteFile(filepath.Join(r.LogDir(), log), p.output, 0o644); err != nil { //nolint:gosec // a report
			return fmt.Errorf("save the test output: %w", err)
		}
	}
	origin := time.Now().Add(-time.Duration(r.Rec.Now())) // when the history's clock started
	for _, e := range t.entries {
		if o := p.tests[e.name]; e.dir == p.dir && (o == pass || o == fail) {
			r.Measure(e.measurement(), p.describe(e.name)+logHint, map[string]any{check.FigureFailed: o == fail,
				check.FigureWaits: p.failedWaits(e.name, t.limit(), origin)})
		}
	}
	testsByOutcome := map[outcome][]string{}
	for _, name := range slices.Sorted(maps.Keys(p.tests)) {
		if !strings.Contains(name, "/") { // a failed subtest also fails its parent
			testsByOutcome[p.tests[name]] = append(testsByOutcome[p.tests[name]], name)
		}
	}
	failed := slices.Clone(testsByOutcome[fail])
	for i, name := range failed {
		quotesError := func(e testEntry) bool { // the entry may be a subtest
			topLevel, _, _ := strings.Cut(e.name, "/")
			return e.dir == p.dir && topLevel == name && p.firstErrors[e.name] == p.firstErrors[name]
		}
		if !slices.ContainsFunc(t.entries, quotesError) {
			failed[i] = p.describe(name)
		}
	}
	r.Measure(packagePrefix+p.dir, strings.TrimPrefix(strings.Join(failed, ", ")+logHint, "; "),
		map[string]any{check.FigureFailed: p.outcome == fail, passed: len(testsByOutcome[pass]),
			skipped: len(testsByOutcome[skip]), check.FigureWaits: p.failedWaits("", t.limit(), origin)})
	return nil
}
