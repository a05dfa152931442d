package regressions

import (
	"cmp"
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

// Tests is the scenario that runs the Go tests of each package of the daemon. A fix with a test thus needs no entry
// to be remembered. An entry gives it a claim, and keeps its test from vanishing.
const Tests = "regressions-tests"

// A tested entry needs exact timing, or files that no request can make.
type tested struct {
	Entry

	test
}

func (e tested) claims() []string { return []string{e.Name} }

// existOn returns the entries whose tests an operating system has.
func existOn(goos string, all []tested) []tested {
	return slices.DeleteFunc(slices.Clone(all), func(e tested) bool {
		return goos != "linux" && slices.Contains(needLinux, e.Name)
	})
}

// allTests is the claim about the tests without an entry too.
const allTests = "all-tests"

// Measurements, and their figures.
const (
	ofPackage = "package "
	ofSource  = "source of "
	passed    = "passed"
	skipped   = "skipped"
	changed   = "changed"
)

func (e tested) measurement() string { return "the test [" + e.Name + "]" } // no other name begins with it

// A testRun is the scenario [Tests].
type testRun struct {
	entries []tested
	without string // a workaround to switch off; only the first entry runs then
}

func (t testRun) scenario() engine.Scenario {
	return engine.Scenario{
		Name: Tests, Family: Family, Only: cluster.Membershipd, Seconds: 210, NoCluster: true, Alone: t.without == "",
		Doc: "the Go tests of the daemon run on the source that gives this binary: no fixed bug is back",
		Steps: func(*engine.Plan) []engine.Step {
			return []engine.Step{listing(existOn(runtime.GOOS, t.entries)), engine.Do("compile the tests", t.run)}
		},
		Claims: t.claims,
	}
}

func (t testRun) claims(r *engine.Run) (cs []reports.Claim) {
	passes := func(name string) check.Measured {
		return check.Measured{Names: []string{name}, Bounds: []check.Bound{check.Exactly(check.FigureFailed, 0)}}
	}
	for _, e := range t.entries {
		cs = append(cs, engine.Claim(e.Name, fmt.Sprintf("%s Evidence: the Go test %s, on the binary's source.", e.Doc,
			e.test), passes(e.measurement())))
	}
	return append(listed(r, cs),
		engine.Claim(allTests, "The Go tests of each package in the binary pass.", passes(ofPackage)),
		engine.Claim("same-source", "Before and after the tests, their source gave a binary with the digest of this one.",
			check.Measured{Names: []string{ofSource + r.Build.Digest}, Needs: []check.Bound{check.Exactly(changed, 0)}}))
}

// ErrOtherSource means that the Go tests at hand can say nothing about a binary.
var ErrOtherSource = errors.New("the source tree gives another binary")

func (t testRun) run(ctx context.Context, r *engine.Run) error {
	source := program.Options{Source: r.Settings.Source}
	before, env, err := program.SourceOf(ctx, r.Build, source)
	if err != nil || before.Digest != r.Build.Digest {
		return cmp.Or(err, ErrOtherSource)
	}
	g := goCommand{tree: before.Source, env: env}
	args, err := t.arguments(ctx, &g)
	if err != nil {
		return err
	}
	err = g.test(ctx, args, func(p packageResult) error {
		return r.Play(ctx, engine.Do("tested "+p.dir, func(context.Context, *engine.Run) error { return t.record(r, p) }))
	})
	if err != nil {
		return err
	}
	after, _, err := program.SourceOf(ctx, r.Build, source)
	if err != nil {
		return err
	}
	r.Measure(ofSource+before.Digest, "afterwards it gave "+after.Digest,
		map[string]any{changed: after.Digest != before.Digest})
	return nil
}

// limit is the time that the tests of one package may take.
func (t testRun) limit() time.Duration {
	if t.without != "" {
		return 5 * time.Minute // many bugs show as a wait that ends after two
	}
	return 15 * time.Minute
}

// arguments returns those of 'go test'. Most tests wait more than they compute.
func (t testRun) arguments(ctx context.Context, g *goCommand) ([]string, error) {
	timeout := "-timeout=" + t.limit().String()
	if t.without != "" {
		only := t.entries[0].test
		g.env = append(g.env, "WORKAROUND_OFF="+t.without)
		return []string{"-tags=long,trial", timeout, "./" + only.dir,
			"-run=^" + strings.ReplaceAll(regexp.QuoteMeta(only.name), "/", "$/^") + "$"}, nil
	}
	packages, err := g.packagesOf(ctx, "./cmd/membershipd")
	slices.Reverse(packages) // those that import the most start clusters, and take longest
	return append([]string{"-tags=long", timeout, "-p=4", "-parallel=4",
		"-skip=^(" + strings.Join(leftOut, "|") + ")$"}, packages...), err
}

// record keeps the output of a package that has failed. A test that did not run gets no measurement.
func (t testRun) record(r *engine.Run, p packageResult) error {
	log := strings.ReplaceAll(p.dir, "/", "-") + ".log"
	see := ""
	if p.outcome == fail {
		see = "; see " + filepath.Join(filepath.Base(r.LogDir()), log)
		if err := os.WriteFile(filepath.Join(r.LogDir(), log), p.output, 0o644); err != nil { //nolint:gosec // a report
			return fmt.Errorf("keep the output of the tests: %w", err)
		}
	}
	zero := time.Now().Add(-time.Duration(r.Rec.Now()))
	for _, e := range t.entries {
		if o := p.tests[e.name]; e.dir == p.dir && (o == pass || o == fail) {
			r.Measure(e.measurement(), e.name+see, map[string]any{check.FigureFailed: o == fail,
				check.FigureWaits: p.failedWaits(e.name, t.limit(), zero)})
		}
	}
	by := map[outcome][]string{}
	for _, name := range slices.Sorted(maps.Keys(p.tests)) {
		if !strings.Contains(name, "/") { // a subtest that fails takes its test along
			by[p.tests[name]] = append(by[p.tests[name]], name)
		}
	}
	r.Measure(ofPackage+p.dir, strings.TrimPrefix(strings.Join(by[fail], ", ")+see, "; "),
		map[string]any{check.FigureFailed: p.outcome == fail, passed: len(by[pass]), skipped: len(by[skip]),
			check.FigureWaits: p.failedWaits("", t.limit(), zero)})
	return nil
}
