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

// planForGate returns the scenarios of the run, and those that a policy can demand of it. It takes the Go tests out
// of a run that lacks their source, and measurements out of a simulated one.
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
	why := s.withoutSource(ctx)
	if why == nil || ctx.Err() != nil {
		return p, ctx.Err()
	}
	effect := ", so the built-in gate will not pass"
	if s.cfg.Source == "" || s.backend().Simulated { // no other build would get the tests here
		p.Regressions, effect = slices.DeleteFunc(p.Regressions, isTests), ""
	}
	err := s.leaveOut(&p, regressions.Tests, effect, why)
	return p, err
}

// leaveOut takes a scenario out of the run, which must have another.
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

// withoutSource returns why no Go test can say anything about the build, or nil.
func (s *session) withoutSource(ctx context.Context) error {
	if s.backend().Simulated {
		return errNoGoTests
	}
	if strings.HasPrefix(s.opts.SUT, string(s.kind)+"@") {
		return errors.New("the Go tests need a folder with the source of that version")
	}
	if !program.IsFile(s.opts.SUT) && (s.cfg.Source != "" || exists(filepath.Join(s.opts.SUT, "go.mod"))) {
		return nil // the run builds it from that source
	}
	if s.cfg.Source == "" {
		return fmt.Errorf("no Go test can run: %w", program.ErrNoSource)
	}
	if !slices.Contains(s.planned, regressions.Tests) {
		return nil // not worth a build
	}
	if s.isOfOtherSource(ctx) {
		return fmt.Errorf("%w; the Go tests count only for that of 'make build'", regressions.ErrOtherSource)
	}
	return nil
}

// isOfOtherSource reports whether the given binary is shown not to be that of the tree. A build that fails shows
// nothing: the scenario then stays in the run, and reports the error.
func (s *session) isOfOtherSource(ctx context.Context) bool {
	given, err := program.File(ctx, s.kind, s.opts.SUT)
	if err != nil {
		return false
	}
	if given.Embeds == "" { // such as a script that starts the daemon
		return true
	}
	again, _, err := program.SourceOf(ctx, given, s.buildOptions())
	return err == nil && again.Digest != given.Digest
}
