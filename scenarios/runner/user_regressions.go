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

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
	"github.com/unibus/unibus/scenarios/internal/plan"
)

// This file runs user regressions: the experiments and plans in the folder given by --regressions. Each file becomes a
// scenario named "own-" plus the file name without its extension. It is part of the same run as the built-in scenarios,
// and uses that run's build and seed.
//
// A session is one invocation of the runner. It loads every file of the folder, even if only some are selected to
// run.
//
// Three fields of a session describe the selection:
//
//	opts.Scenarios   what the user asked for: names and families, separated by commas
//	list             the scenarios that this session runs, both built-in ones and user regressions
//	cfg.Scenarios    the names of the built-in scenarios in list, for the Ginkgo suite and for reruns

// maxUserRegressions limits the number of files in the folder, because each one starts a cluster.
const maxUserRegressions = 200

const userRegressionPrefix = "own-"

func isUserRegression(sc engine.Scenario) bool { return sc.Family == regressions.UserFamily }

// selectScenarios returns the scenarios to run. If Options.Scenarios selects only built-in scenarios, all user
// regressions are added. If it also names user regressions, only the named ones are included.
func (s *session) selectScenarios() ([]engine.Scenario, error) {
	var user []engine.Scenario
	for _, name := range slices.Sorted(maps.Keys(s.userRegressions)) {
		user = append(user, s.userRegressions[name].Scenario)
	}
	o := s.opts
	// This fails if a name is not built in, in which case it may be a user regression.
	if list, err := scenarios.Select(scenarios.All(), o.Scenarios, o.Full); err == nil {
		return slices.Concat(list, user), nil
	}
	return scenarios.Select(slices.Concat(scenarios.All(), user), o.Scenarios, o.Full)
}

// readUserRegressions loads the folder Options.Regressions. Any JSON or YAML file in it that cannot run is an error.
func (s *session) readUserRegressions(ctx context.Context) error {
	dir := s.opts.Regressions
	if dir == "" {
		return nil
	}
	files, ignored, err := listUserRegressions(dir)
	if err != nil {
		return err
	}
	if len(files) == 0 || len(files) > maxUserRegressions {
		return fmt.Errorf("%s has %d JSON or YAML files; it must have 1 to %d", dir, len(files), maxUserRegressions)
	}
	s.userRegressions = map[string]Experiment{}
	for _, file := range files {
		if err := s.addUserRegression(ctx, file); err != nil {
			return err
		}
	}
	s.note("the files in %s get the build and the seed of this run, in place of their own", dir)
	if len(ignored) > 0 {
		s.note("not run, because they are no files of JSON or YAML: %s", text.OneLine(strings.Join(ignored, ", ")))
	}
	return nil
}

// listUserRegressions returns the paths of the JSON and YAML files in dir, and the names of its other visible entries.
func listUserRegressions(dir string) (files, ignored []string, _ error) {
	entries, err := os.ReadDir(dir)
	for _, f := range entries {
		switch name := f.Name(); {
		case strings.HasPrefix(name, "."):
		case !f.IsDir() && slices.Contains([]string{".json", ".yaml", ".yml"}, strings.ToLower(filepath.Ext(name))):
			files = append(files, filepath.Join(dir, name))
		default:
			ignored = append(ignored, name)
		}
	}
	return files, ignored, err
}

// addUserRegression loads the file at path as a scenario.
func (s *session) addUserRegression(ctx context.Context, path string) error {
	f, err := readPlanFile(ctx, path, s.opts.SUT)
	if err != nil {
		return err
	}
	if f.experiment != nil && isBlank(f.experiment) {
		return fmt.Errorf("%s has no cluster, stream, load, application or fault, so it cannot reproduce a bug", path)
	}
	p := f.plan
	p.Name = userRegressionPrefix + strings.TrimSuffix(filepath.Base(path), filepath.Ext(path))
	p.Mutant = "" // test the run's build, not one with a deliberate bug
	p.Family = regressions.UserFamily
	if _, taken := s.userRegressions[p.Name]; taken {
		return fmt.Errorf("%s: another file has the same name apart from its extension; rename one", path)
	}
	x, err := newExperiment(ctx, s.opts, p, f.notes)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	s.userRegressions[p.Name] = x
	s.regressionFiles = append(s.regressionFiles, path)
	return nil
}

// isBlank reports whether an experiment is equivalent to an empty file. A section whose Line is 0 was not written by
// the user, but filled in as a default.
func isBlank(f *experiment.File) bool {
	hasFaults := len(f.Faults) > 0 || f.Random != nil || f.Script != nil
	hasSetup := f.Cluster.Line > 0 || len(f.Objects) > 0
	hasClients := f.Plan().App != nil || slices.ContainsFunc(f.Load, func(l experiment.Load) bool { return l.Line > 0 })
	return !hasFaults && !hasSetup && !hasClients
}

// buildUserRegressions checks that the backend can run each selected user regression, and builds its applications.
func (s *session) buildUserRegressions(ctx context.Context) error {
	for i, sc := range s.list {
		if !isUserRegression(sc) {
			continue
		}
		x := s.userRegressions[sc.Name]
		for _, note := range x.Notes {
			s.note("%s: %s", sc.Name, note)
		}
		// Scenarios in OnProcesses run on child processes instead of this backend.
		if err := x.checkStepsSupported(s.cfg.Backend); err != nil && !slices.Contains(s.cfg.OnProcesses, sc.Name) {
			return fmt.Errorf("%s: %w", sc.Name, err)
		}
		if err := s.buildApps(ctx, &x, &s.list[i]); err != nil {
			return fmt.Errorf("%s: %w", sc.Name, err)
		}
		s.userRegressions[sc.Name] = x
	}
	return nil
}

// runAllScenarios runs the built-in scenarios and then the user regressions. User regressions run in this process,
// because the Ginkgo suite knows only the built-in scenarios.
func (s *session) runAllScenarios(ctx context.Context) (err error) {
	ctx, s.interrupt = context.WithCancelCause(ctx)
	defer s.interrupt(nil)
	// Split the session into two copies, each with its part of the scenarios.
	catalogue, user := *s, *s
	catalogue.list = slices.DeleteFunc(slices.Clone(s.list), isUserRegression)
	user.list = slices.DeleteFunc(slices.Clone(s.list), func(sc engine.Scenario) bool { return !isUserRegression(sc) })
	// execute runs list, but then looks in cfg.Scenarios for scenarios to rerun because the machine stalled. Those are
	// the built-in ones, which the catalogue copy handles. With nil, the user copy finds nothing to rerun.
	user.cfg.Scenarios = nil
	if len(catalogue.list) > 0 {
		err = catalogue.suite(ctx)
	}
	if len(user.list) > 0 && ctx.Err() == nil {
		err = errors.Join(err, user.execute(ctx))
	}
	s.endedAtFailure = errors.Is(context.Cause(ctx), errFirstFailure)
	return err
}

// regressionsArgument returns flag followed by the quoted Options.Regressions, or "" if that option is not set.
func (s *session) regressionsArgument(flag string) string {
	if s.opts.Regressions == "" {
		return ""
	}
	return flag + plan.ShellQuote(s.opts.Regressions)
}
