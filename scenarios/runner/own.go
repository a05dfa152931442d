package runner

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
	"github.com/unibus/unibus/scenarios/internal/plan"
)

// maxOwn limits the folder of a user's regressions. Each takes a cluster.
const maxOwn = 200

func isOwn(sc engine.Scenario) bool { return sc.Family == regressions.OwnFamily }

// selected returns the scenarios that the options name. All of the user's regressions are among them, unless the
// options name some.
func (s *session) selected() ([]engine.Scenario, error) {
	var own []engine.Scenario
	for _, name := range slices.Sorted(maps.Keys(s.own)) {
		own = append(own, s.own[name].Scenario)
	}
	o := s.opts
	if list, err := scenarios.Select(scenarios.All(), o.Scenarios, o.Full); err == nil {
		return slices.Concat(list, own), nil
	}
	return scenarios.Select(slices.Concat(scenarios.All(), own), o.Scenarios, o.Full)
}

// readOwn reads the folder Options.Regressions. Each file of JSON or YAML in it must be able to run.
func (s *session) readOwn(ctx context.Context) error {
	dir := s.opts.Regressions
	if dir == "" {
		return nil
	}
	all, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var files, others []string
	for _, f := range all {
		switch name := f.Name(); {
		case strings.HasPrefix(name, "."):
		case !f.IsDir() && slices.Contains([]string{".json", ".yaml", ".yml"}, strings.ToLower(filepath.Ext(name))):
			files = append(files, name)
		default:
			others = append(others, name)
		}
	}
	if len(files) == 0 || len(files) > maxOwn {
		return fmt.Errorf("%s has %d files of JSON or YAML; it must have 1 to %d", dir, len(files), maxOwn)
	}
	s.own = map[string]Experiment{}
	for _, file := range files {
		if err := s.addOwn(ctx, filepath.Join(dir, file)); err != nil {
			return err
		}
	}
	s.note("the files in %s get the build and the seed of this run, in place of their own", dir)
	if len(others) > 0 {
		s.note("not run, because they are no files of JSON or YAML: %s", reports.OneLine(strings.Join(others, ", ")))
	}
	return nil
}

func (s *session) addOwn(ctx context.Context, path string) error {
	f, err := readPlanFile(ctx, path, s.opts.SUT)
	if err != nil {
		return err
	}
	if f.experiment != nil && isBlank(f.experiment) {
		return fmt.Errorf("%s has no cluster, stream, load, application or fault, so it can show no bug", path)
	}
	p := f.plan
	p.Name, p.Mutant = "own-"+strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)), ""
	p.Family = regressions.OwnFamily
	if _, taken := s.own[p.Name]; taken {
		return fmt.Errorf("%s: another file has that name before its extension; rename one", path)
	}
	x, err := newExperiment(ctx, s.opts, p, f.notes)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	s.own[p.Name], s.ownFiles = x, append(s.ownFiles, path)
	return nil
}

// isBlank reports whether an experiment runs as an empty file does. A part without a line is a default.
func isBlank(f *experiment.File) bool {
	hasFaults := len(f.Faults) > 0 || f.Random != nil || f.Script != nil
	hasSetup := f.Cluster.Line > 0 || len(f.Objects) > 0
	hasClients := f.Plan().App != nil || slices.ContainsFunc(f.Load, func(l experiment.Load) bool { return l.Line > 0 })
	return !hasFaults && !hasSetup && !hasClients
}

// buildOwn builds the applications of the user's regressions.
func (s *session) buildOwn(ctx context.Context) error {
	for i, sc := range s.list {
		if !isOwn(sc) {
			continue
		}
		x := s.own[sc.Name]
		for _, note := range x.Notes {
			s.note("%s: %s", sc.Name, note)
		}
		if err := x.playable(s.cfg.Backend); err != nil && !slices.Contains(s.cfg.OnProcesses, sc.Name) {
			return fmt.Errorf("%s: %w", sc.Name, err)
		}
		if err := s.buildApps(ctx, &x, &s.list[i]); err != nil {
			return fmt.Errorf("%s: %w", sc.Name, err)
		}
		s.own[sc.Name] = x
	}
	return nil
}

// suiteThenOwn runs the catalogue's scenarios, and then in this process the user's, which the suite does not know.
func (s *session) suiteThenOwn(ctx context.Context) (err error) {
	ctx, s.interrupt = context.WithCancelCause(ctx)
	defer s.interrupt(nil)
	catalogue, own := *s, *s
	catalogue.list = slices.DeleteFunc(slices.Clone(s.list), isOwn)
	own.list = slices.DeleteFunc(slices.Clone(s.list), func(sc engine.Scenario) bool { return !isOwn(sc) })
	own.cfg.Scenarios = nil
	if len(catalogue.list) > 0 {
		err = catalogue.suite(ctx)
	}
	if len(own.list) > 0 && ctx.Err() == nil {
		err = errors.Join(err, own.execute(ctx))
	}
	return err
}

// ownFolder is the part of a command that names Options.Regressions.
func (s *session) ownFolder(flag string) string {
	if s.opts.Regressions == "" {
		return ""
	}
	return flag + plan.Quoted(s.opts.Regressions)
}
