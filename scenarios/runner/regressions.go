package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
	"github.com/unibus/unibus/sut/cluster/program"
)

// planRegressions returns the scenarios of fixed bugs that the build has, for the gate. It takes the Go tests out of
// a run that lacks their source.
func (s *session) planRegressions(ctx context.Context) ([]string, error) {
	names := slices.Collect(maps.Keys(s.own))
	for _, sc := range regressions.Scenarios() {
		if scenarios.AppliesTo(s.kind, sc) {
			names = append(names, sc.Name)
		}
	}
	slices.Sort(names)
	why := s.withoutSource(ctx)
	if why == nil || ctx.Err() != nil {
		return names, ctx.Err()
	}
	isTests := func(name string) bool { return name == regressions.Tests }
	s.list = slices.DeleteFunc(s.list, func(sc engine.Scenario) bool { return isTests(sc.Name) })
	if len(s.list) == 0 {
		return nil, fmt.Errorf("cannot run %s: %w", regressions.Tests, why)
	}
	if slices.ContainsFunc(s.planned, isTests) {
		s.note("%s is left out: %v", regressions.Tests, why)
	}
	s.planned = slices.DeleteFunc(s.planned, isTests)
	return slices.DeleteFunc(names, isTests), nil
}

// withoutSource returns why no Go test can say anything about the build, or nil.
func (s *session) withoutSource(ctx context.Context) error {
	if s.backend().Simulated {
		return errNoGoTests
	}
	if strings.HasPrefix(s.opts.SUT, string(s.kind)+"@") {
		return errors.New("it needs a folder with the source of that version")
	}
	if !program.IsFile(s.opts.SUT) && (s.cfg.Source != "" || exists(filepath.Join(s.opts.SUT, "go.mod"))) {
		return nil // the run builds it from that source
	}
	if s.cfg.Source == "" {
		return program.ErrNoSource
	}
	if !slices.Contains(s.planned, regressions.Tests) {
		return nil // not worth a build
	}
	if s.isOfOtherSource(ctx) {
		return regressions.ErrOtherSource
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
