package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// session is one prepared run.
type session struct {
	opts    *Options
	kind    cluster.Kind // of the build under test
	cfg     suite.Config
	list    []engine.Scenario
	skipped []string // scenarios that do not apply to the build
	out     io.Writer
	note    func(format string, a ...any)
	named   bool // the user asked for these scenarios by name
	shard   Shard
	planned []string // scenarios of all shards, sorted
	began   time.Time
	lock    *os.File // of the output folder; nil before it is locked
	// experiment is what runs instead of scenarios of the catalogue.
	experiment Experiment
	// userRegressions are the files of Options.Regressions, by the names of their scenarios.
	userRegressions map[string]Experiment
	regressionFiles []string
	// interrupt ends the scenarios; nil where there is only one.
	interrupt context.CancelCauseFunc
	// endedAtFailure means that Options.FailFast has interrupted the run.
	endedAtFailure bool
	// quickStart means that founding scenarios come first, and wait for no build that they do not need.
	quickStart bool
	// sweepErr is why containers of this run may be left.
	sweepErr error
}

func newSession(o *Options, out io.Writer) *session {
	named := o.Scenarios != "" && !slices.Contains(strings.Split(o.Scenarios, ","), label.Default)
	return &session{opts: o, out: out, named: named, began: time.Now(), note: o.Notes(out)}
}

// Notes returns a function that prints lines with the time since now.
func Notes(out io.Writer) func(format string, a ...any) {
	began := time.Now()
	return func(format string, a ...any) {
		printWrapped(out, since(began)+"  ", fmt.Sprintf(format, a...))
	}
}

// Notes is [Notes], or a function that prints nothing where the output is JSON.
func (o *Options) Notes(out io.Writer) func(format string, a ...any) {
	if o.JSON {
		return func(string, ...any) {}
	}
	return Notes(out)
}

// since is the time since a run began, as in "  12:07".
func since(began time.Time) string {
	at := int(time.Since(began).Seconds())
	return fmt.Sprintf("%4d:%02d", at/60, at%60)
}

// Run runs the scenarios, writes the report and prints the result. It draws a seed if none is
// given, and notes it in the options. The error is a [reports.StatusError] if the run did not pass.
func Run(ctx context.Context, o *Options, out io.Writer) ([]reports.Proof, error) {
	s := newSession(o, out)
	defer s.close()
	return s.run(ctx)
}

// Prepare does what [Run] does before it starts the suite, for a suite that was started by itself. finish
// does the rest, and returns the error of Run.
func Prepare(ctx context.Context, o *Options, out io.Writer) (
	cfg suite.Config, finish func(context.Context) error, err error) {
	s := newSession(o, out)
	if err := s.check(); err != nil {
		return cfg, nil, err
	}
	if err := s.prepare(ctx); err != nil {
		s.close()
		return cfg, nil, err
	}
	return s.cfg, func(ctx context.Context) error {
		defer s.close()
		s.sweepOwn(ctx)
		_, err := s.report(ctx, nil, time.Since(s.began))
		return err
	}, nil
}

// Check validates the options, and draws a seed if none is given.
func (o *Options) Check() error { return newSession(o, io.Discard).check() }

// close lets other runs write to the output folder.
func (s *session) close() {
	if s.lock != nil {
		_ = s.lock.Close() // nothing was written
	}
}

// run does everything, and leaves the output folder locked.
func (s *session) run(ctx context.Context) ([]reports.Proof, error) {
	if err := s.readUserRegressions(ctx); err != nil {
		return nil, fmt.Errorf("--regressions: %w", err)
	}
	if err := s.check(); err != nil {
		return nil, err
	}
	if s.opts.DryRun {
		return nil, s.printPlans()
	}
	s.quickStart = countCoreScenarios(s.list) > 0
	if err := s.prepare(ctx); err != nil {
		return nil, err
	}
	runErr := s.runAllScenarios(ctx)
	s.sweepOwn(ctx)
	return s.report(ctx, runErr, time.Since(s.began))
}

// check validates the options before anything is built.
func (s *session) check() error {
	o := s.opts
	list, err := s.selectScenarios()
	if err != nil {
		return err
	}
	if o.Procs < 1 || o.Procs > 64 {
		return fmt.Errorf("--procs is %d; it must be from 1 to 64", o.Procs)
	}
	if o.Sync != "" && o.Sync != "always" {
		if d, err := spelling.ParseDuration(o.Sync); err != nil || d <= 0 {
			return fmt.Errorf("--sync %q is neither 'always' nor a duration such as 2m", o.Sync)
		}
	}
	if err := o.checkBackend(); err != nil {
		return err
	}
	if s.kind, _, err = program.Parse(o.SUT); err != nil {
		return fmt.Errorf("--sut: %w", err)
	}
	for _, sc := range list {
		if !isUserRegression(sc) && !scenarios.AppliesTo(s.kind, sc) {
			s.skipped = append(s.skipped, sc.Name)
			continue
		}
		s.list = append(s.list, sc)
	}
	if len(s.list) == 0 {
		other := string(engine.DefaultKind)
		if s.kind == engine.DefaultKind {
			other = fmt.Sprintf("%s@%s", cluster.NATSServer, program.LatestServer)
		}
		return fmt.Errorf("none of the chosen scenarios applies to %s: use --sut %s", o.SUT, other)
	}
	if err := s.checkFileSystem(); err != nil {
		return err
	}
	if err := s.applyShard(); err != nil {
		return err
	}
	sortByStart(s.list)
	if !o.Seeded {
		o.Seed, o.Seeded = newSeed(), true
	}
	return s.checkRandomFaults()
}

// checkFileSystem refuses a choice that would have no effect.
func (s *session) checkFileSystem() error {
	usesPowerFS := func(sc engine.Scenario) bool { return sc.Cluster.PowerFS }
	if s.opts.FileSystem != "" && !slices.ContainsFunc(s.list, usesPowerFS) {
		return errors.New("--file-system is for scenarios with power failures or disk faults, such as power-failure")
	}
	return s.opts.FileSystem.Check()
}

// newSeed draws a seed that is short enough to type.
func newSeed() uint64 { return uint64(time.Now().UnixNano()) % 1_000_000 }

// prepare chooses the backend, removes the leftovers of dead runs, and builds. It moves earlier
// proofs last, so that a run that cannot begin leaves them.
func (s *session) prepare(ctx context.Context) error {
	o := s.opts
	out, err := filepath.Abs(o.Out)
	if err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	s.cfg = suite.Config{RunID: newRunID(), Seed: o.Seed, Full: o.Full, Random: o.Random, OutDir: out, Sync: o.Sync,
		FileSystem: o.FileSystem}
	if err := s.findSource(); err != nil {
		return err
	}
	if err := s.checkOut(); err != nil {
		return err
	}
	if err := s.lockOut(ctx); err != nil {
		return err
	}
	if err := s.chooseBackend(ctx, withoutContainers()); err != nil {
		return err
	}
	if s.cfg.Plan, err = s.planForGate(ctx); err != nil {
		return err
	}
	s.note("seed %d, %s on %s, up to %d at once, proofs in %s", o.Seed, countScenarios(len(s.list)), o.SUT,
		o.Procs, o.Out)
	if len(s.skipped) > 0 {
		s.note("does not apply to %s: %s", o.SUT, strings.Join(s.skipped, ", "))
	}
	s.sayMissingHistory(ctx)
	s.meetNeeds()
	if err := s.build(ctx); err != nil {
		return err
	}
	if err := s.buildUserRegressions(ctx); err != nil {
		return err
	}
	if err := s.recordRunStart(); err != nil {
		return err
	}
	for _, sc := range slices.DeleteFunc(slices.Clone(s.list), isUserRegression) {
		s.cfg.Scenarios = append(s.cfg.Scenarios, sc.Name)
	}
	return nil
}

// findSource finds the clone around this program. An installed chaos needs none, and neither do
// tests of nats-server.
func (s *session) findSource() error {
	if program.Packed() {
		return nil
	}
	s.cfg.Source, _ = program.Source() // Available says whether it is needed
	if err := program.Available(); err != nil && s.kind != cluster.NATSServer {
		return fmt.Errorf("build %s: %w", s.kind, err)
	}
	return nil
}

// runsHere counts the runs of this process: two may begin in one second.
var runsHere atomic.Int64

// newRunID has microseconds: jobs in the containers of one engine begin together, and have the same PID.
func newRunID() string {
	now := time.Now().UTC()
	id := fmt.Sprintf("r%s-%06d-%d", now.Format("20060102t150405"), now.Nanosecond()/1000, os.Getpid())
	if n := runsHere.Add(1); n > 1 {
		id += fmt.Sprintf("-%d", n)
	}
	return id
}

// Environment describes this machine, with the number of clusters at once.
func Environment(procs int) reports.Environment {
	return reports.Environment{OS: runtime.GOOS, Arch: runtime.GOARCH, CPUs: runtime.NumCPU(), Go: runtime.Version(),
		Kernel: kernelRelease(), Clusters: procs}
}

func kernelRelease() string {
	b, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(b))
}

func countScenarios(n int) string { return english.Plural(n, "scenario", "") }
