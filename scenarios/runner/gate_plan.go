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

// planForGate returns the plan that is stored in each proof: the run's scenarios, and the default and regression
// scenarios that a gate policy can require.
//
// It also removes scenarios that cannot run from the session: cost measurements in the simulation, and the Go tests if
// the source of the build under test is not available.
func (s *session) planForGate(ctx context.Context) (reports.Plan, error) {
	p := reports.Plan{Run: cmp.Or(s.opts.RunID, s.cfg.RunID), Scenarios: s.planned,
		Regressions: slices.Collect(maps.Keys(s.own)), LeftOut: map[string]string{}}
	for _, sc := range scenarios.All() {
		switch {
		case !scenarios.AppliesTo(s.kind, sc):
		case sc.Metered && s.backend().Simulated:
			if err := s.leaveOut(&p, sc.Name, "", errNotMetered); err != nil {
				return p, err
			}
		case sc.Family == regressions.Family:
			p.Regressions = append(p.Regressions, sc.Name)
		case !sc.Nightly:
			p.Defaults = append(p.Defaults, sc.Name)
		}
	}
	slices.Sort(p.Regressions)
	slices.Sort(p.Defaults)
	isTests := func(name string) bool { return name == regressions.Tests }
	if !slices.ContainsFunc(p.Regressions, isTests) {
		return p, nil
	}
	why := s.whyNoGoTests(ctx)
	if why == nil || ctx.Err() != nil {
		return p, ctx.Err()
	}
	effect := ", so the built-in gate will not pass"
	// The gate keeps requiring the Go tests, unless they could not run here with any build.
	if s.cfg.Source == "" || s.backend().Simulated {
		p.Regressions, effect = slices.DeleteFunc(p.Regressions, isTests), ""
	}
	err := s.leaveOut(&p, regressions.Tests, effect, why)
	return p, err
}

// leaveOut removes the named scenario from the run and records why in p. It fails if no scenario is left. effect is
// added to the note that tells the user.
func (s *session) leaveOut(p *reports.Plan, name, effect string, why error) error {
	s.list = slices.DeleteFunc(s.list, func(sc engine.Scenario) bool { return sc.Name == name })
	if len(s.list) == 0 {
		return fmt.Errorf("cannot run %s: %w", name, why)
	}
	if slices.Contains(s.planned, name) {
		s.note("%s is left out%s: %v", name, effect, why)
	}
	s.planned = slices.DeleteFunc(s.planned, func(planned string) bool { return planned == name })
	p.Scenarios, p.LeftOut[name] = s.planned, why.Error()
	return nil
}

// whyNoGoTests returns the reason why the Go tests cannot check the build under test, or nil if they can. The tests are
// compiled from source, so they say nothing about a binary that was built from other source.
func (s *session) whyNoGoTests(ctx context.Context) error {
	if s.backend().Simulated {
		return errNoGoTests
	}
	if strings.HasPrefix(s.opts.SUT, string(s.kind)+"@") {
		return errors.New("the Go tests need a folder with the source of that version")
	}
	if !program.IsFile(s.opts.SUT) && (s.cfg.Source != "" || exists(filepath.Join(s.opts.SUT, "go.mod"))) {
		return nil // the run builds the binary from that source
	}
	if s.cfg.Source == "" {
		return fmt.Errorf("no Go test can run: %w", program.ErrNoSource)
	}
	if !slices.Contains(s.planned, regressions.Tests) {
		return nil // the tests will not run, so skip the build that compares the binaries
	}
	if s.builtFromOtherSource(ctx) {
		return fmt.Errorf("%w; the Go tests count only for that of 'make build'", regressions.ErrSourceMismatch)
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
	if given.Embeds == "" { // such as a script that starts the daemon
		return true
	}
	rebuilt, _, err := program.SourceOf(ctx, given, s.buildOptions())
	return err == nil && rebuilt.Digest != given.Digest
}
