package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file records what a run was supposed to contain. The gate ('chaos gate') later decides from the run's proofs,
// the saved results of its scenarios, whether a build may be deployed. It needs this record to notice a required
// scenario that is missing. The record is a [reports.Plan]: lists of scenario names, unrelated to the test plans of
// package plan.
//
// One scenario is special: [regressions.Tests], "the Go tests", runs the Go tests of fixed bugs, and so needs the
// source of the build under test.

// planForGate returns the plan that is stored in each proof: the run's scenarios, and the default and regression
// scenarios that a gate policy can require.
//
// It also removes from the session the scenarios that cannot run: cost measurements in the simulation, and the Go tests
// if they cannot check the build under test.
func (s *session) planForGate(ctx context.Context) (reports.Plan, error) {
	p := reports.Plan{Run: cmp.Or(s.opts.RunID, s.cfg.RunID), Scenarios: s.planned,
		Regressions: slices.Collect(maps.Keys(s.userRegressions)), LeftOut: map[string]string{}}
	for _, sc := range scenarios.All() {
		switch {
		case !scenarios.AppliesTo(s.kind, sc): // it is for another kind of server
		case sc.Mode.MeasuresCost && s.backend().Simulated: // it measures what real processes use
			if err := s.excludeScenario(&p, sc.Name, noConsequence, errNotMetered); err != nil {
				return p, err
			}
		case sc.Family == regressions.Family:
			p.Regressions = append(p.Regressions, sc.Name)
		case !sc.Nightly: // nightly scenarios run only by name or in full runs
			p.Defaults = append(p.Defaults, sc.Name)
		}
	}
	slices.Sort(p.Regressions)
	slices.Sort(p.Defaults)
	err := s.excludeUnusableGoTests(ctx, &p)
	return p, err
}

// excludeUnusableGoTests removes the Go tests from the run if they cannot check the build under test.
//
// If the tests could have run here with another build, they stay in p.Regressions. The gate then still requires them,
// and does not pass a build that they have not checked.
func (s *session) excludeUnusableGoTests(ctx context.Context, p *reports.Plan) error {
	if !slices.Contains(p.Regressions, regressions.Tests) {
		return nil
	}
	why := s.whyNoGoTests(ctx)
	if why == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	if impossibleHere := s.cfg.Source == "" || s.backend().Simulated; impossibleHere {
		p.Regressions = slices.DeleteFunc(p.Regressions, func(name string) bool { return name == regressions.Tests })
		return s.excludeScenario(p, regressions.Tests, noConsequence, why)
	}
	return s.excludeScenario(p, regressions.Tests, gateWillNotPass, why)
}

// Consequences of excluding a scenario, as they appear in the note to the user.
const (
	noConsequence   = ""
	gateWillNotPass = ", so the built-in gate will not pass"
)

// excludeScenario removes the named scenario from the run and records why in p. It fails if no scenario is left.
func (s *session) excludeScenario(p *reports.Plan, name, consequence string, why error) error {
	// s.list has the scenarios that this process runs, and s.planned those of all shards.
	s.list = slices.DeleteFunc(s.list, func(sc engine.Scenario) bool { return sc.Name == name })
	if len(s.list) == 0 {
		return fmt.Errorf("cannot run %s: %w", name, why)
	}
	if slices.Contains(s.planned, name) {
		s.note("%s is left out%s: %v", name, consequence, why)
	}
	s.planned = slices.DeleteFunc(s.planned, func(planned string) bool { return planned == name })
	p.Scenarios = s.planned
	p.LeftOut[name] = why.Error()
	return nil
}

// whyNoGoTests returns the reason why the Go tests cannot check the build under test, or nil if they can. The tests are
// compiled from source, so they say nothing about a binary that was built from other source.
func (s *session) whyNoGoTests(ctx context.Context) error {
	if s.backend().Simulated {
		return errNoGoTests
	}
	build := s.opts.SUT        // a kind, KIND@VERSION, a binary or a source folder
	sourceTree := s.cfg.Source // "" if there is none
	if strings.HasPrefix(build, string(s.kind)+"@") {
		return errors.New("the Go tests need a folder with the source of that version")
	}
	givenAsBinary := program.IsFile(build)
	hasSource := sourceTree != "" || exists(filepath.Join(build, "go.mod"))
	if !givenAsBinary && hasSource {
		return nil // the run builds the binary from that source
	}
	if sourceTree == "" {
		return fmt.Errorf("no Go test can run: %w", program.ErrNoSource)
	}
	if !slices.Contains(s.planned, regressions.Tests) {
		return nil // the tests will not run, so skip the build that compares the binaries
	}
	if s.builtFromOtherSource(ctx) {
		return fmt.Errorf("%w; the Go tests apply only to the binary that 'make build' produces",
			regressions.ErrSourceMismatch)
	}
	return nil
}

// builtFromOtherSource reports whether the binary under test is known not to come from the source tree, by rebuilding
// it and comparing digests. If the rebuild fails, the result is false: the Go tests then stay in the run and report the
// error.
func (s *session) builtFromOtherSource(ctx context.Context) bool {
	given, err := program.File(ctx, s.kind, s.opts.SUT)
	if err != nil {
		return false
	}
	if given.Embeds == "" { // no embedded nats-server was found, as in a script that starts the daemon
		return true
	}
	rebuilt, _, err := program.SourceOf(ctx, given, s.buildOptions())
	return err == nil && rebuilt.Digest != given.Digest
}
