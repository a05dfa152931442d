//go:build !wasip1

package natstest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

const (
	defaultSeeds  = 20
	seedsVariable = "NATSTEST_SEEDS"
	// virtualTimeout ends a simulated test that hangs. Package testing then prints its goroutines.
	virtualTimeout = 30 * time.Minute
)

var (
	// packageDir is where go test starts a test, which may leave it. The build reports an error.
	packageDir, _ = os.Getwd()
	forSimulation = program.Options{GOOS: program.Simulated}
)

// A testBinary is the running one, built for the simulation.
type testBinary struct {
	program.Built
	runner *simulated.Runner
}

var buildTests = sync.OnceValues(func() (b testBinary, err error) {
	ctx := context.Background() // all tests share the result
	b.Built, err = program.Package{Dir: packageDir, Test: true, Tags: buildTags()}.Build(ctx, forSimulation)
	if errors.As(err, new(*program.Obstacle)) {
		return b, fmt.Errorf("%w\nuse natstest.Start, which runs the servers as child processes", err)
	}
	if err == nil {
		b.runner, err = simulated.NewRunnerWith(ctx, b.Path, nil)
	}
	return b, err
})

func buildTags() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "-tags" {
				return s.Value
			}
		}
	}
	return ""
}

// A simulatedTest is one call of [Simulate].
type simulatedTest struct {
	testBinary
	name       string
	job        simulated.Job
	usualSeeds uint64 // without the variable
	seeds      uint64
}

// simulate runs the test in a world for each seed. Only there it calls body.
func simulate(t *testing.T, o Options, _ func(*testing.T, *Cluster)) {
	t.Helper()
	s := &simulatedTest{name: t.Name()}
	if err := s.prepare(t.Context(), o); err != nil {
		t.Fatalf("cannot simulate this test: %v", err)
	}
	var workers sync.WaitGroup
	var last atomic.Uint64
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed := last.Add(1); seed <= s.seeds && !t.Failed(); seed = last.Add(1) {
				t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { s.run(t, seed) })
			}
		})
	}
	workers.Wait()
}

func (s *simulatedTest) prepare(ctx context.Context, o Options) (err error) {
	s.usualSeeds = uint64(cmp.Or(o.Seeds, defaultSeeds))
	seeds := cmp.Or(os.Getenv(seedsVariable), strconv.Itoa(cmp.Or(o.Seeds, defaultSeeds)))
	if s.seeds, err = strconv.ParseUint(seeds, 10, 32); err != nil || s.seeds == 0 {
		return fmt.Errorf("%s and Options.Seeds take a positive number, not %q", seedsVariable, seeds)
	}
	if program.IsFile(o.Server) {
		return errors.New("the server is a program for this host: name a release, a commit or a source folder")
	}
	if s.testBinary, err = buildTests(); err != nil {
		return err
	}
	server, config, err := o.resolve(ctx, forSimulation)
	if err != nil {
		return err
	}
	server.Source = "" // a path of this host would change the run
	s.job = simulated.Job{Build: server, Topology: cluster.Spec{Size: o.Nodes}.Layout()}
	s.job.Experiment, err = json.Marshal(config)
	return cmp.Or(err, s.runner.Add(ctx, server))
}

// run simulates one seed, and gives t its output and its result.
func (s *simulatedTest) run(t *testing.T, seed uint64) {
	job := s.job
	job.Seed = seed
	w, m, err := s.runner.World(job)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	var log bytes.Buffer
	w.Log = &log
	if err := s.start(t, m); err != nil {
		t.Fatal(err)
	}
	w.RunUntil(2*virtualTimeout, func() bool { return !m.Running() })
	wrote := func(file string) bool { return m.ExitCode() == 0 && len(m.Root.Files(file)) > 0 }
	switch {
	case wrote(passedFile):
		return
	case wrote(skippedFile):
		t.SkipNow()
	case m.ExitCode() == 0:
		t.Error("the simulated test ended without calling Simulate; it has neither the environment nor the flags of this one")
	}
	if s.Obstacle != nil {
		t.Logf("if the test needs this import, use natstest.Start: %v", s.Obstacle)
	}
	t.Errorf("seed %d fails after %v of virtual time (run %s). Repeat it, with -artifacts for all logs:\n%s",
		seed, w.Now().Round(time.Millisecond), w.Hash(), s.command(t.Name(), seed))
	if err := os.WriteFile(filepath.Join(t.ArtifactDir(), "machines.log"), log.Bytes(), 0o644); err != nil {
		t.Error(err)
	}
}

// framing matches what package testing prints around the output of tests.
var framing = regexp.MustCompile(`^(=== [A-Z]+ | *--- (PASS|FAIL|SKIP): |PASS$|FAIL$)`)

func (s *simulatedTest) start(t *testing.T, m *simulation.Machine) error {
	m.Args = []string{"test", "-test.v", "-test.run=" + exactly(s.name), fmt.Sprint("-test.timeout=", virtualTimeout)}
	m.OnLine = func(line string) {
		if !framing.MatchString(line) {
			_, _ = fmt.Fprintln(t.Output(), strings.TrimPrefix(line, "    ")) // it takes everything
		}
	}
	return cmp.Or(simulated.WorkIn(m, packageDir, s.Module), m.Start())
}

// command repeats the subtest of a seed.
func (s *simulatedTest) command(subtest string, seed uint64) string {
	command := fmt.Sprintf("go test %s -run %s", s.ImportPath, plan.ShellQuote(exactly(subtest)))
	if tags := buildTags(); tags != "" {
		command += " -tags " + plan.ShellQuote(tags)
	}
	if seed > s.usualSeeds {
		command = fmt.Sprintf("%s=%d %s", seedsVariable, seed, command)
	}
	return command
}

// exactly is the pattern for go test -run that selects one test.
func exactly(name string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
}
