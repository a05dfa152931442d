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
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// Simulate has two halves. This one runs in the ordinary test process: it compiles the package's tests for the
// simulation, and runs that binary in a new simulated world for each seed. There, the same test calls Simulate again
// and reaches the other half, in simulate_wasip1.go, which starts the cluster and calls body.
//
// A world is a set of simulated machines that run WebAssembly programs on virtual time, and is determined by its seed.
// The simulated test reports its result by creating passedFile or skippedFile on its machine.

const (
	defaultSeeds  = 20
	seedsVariable = "NATSTEST_SEEDS"
	// virtualTimeout ends a simulated test that hangs. Package testing then prints its goroutines.
	virtualTimeout = 30 * time.Minute
)

var (
	// packageDir is the directory of the package under test. It is read at startup, because a test may change the working
	// directory. If Getwd fails, the build reports an error.
	packageDir, _ = os.Getwd()
	forSimulation = program.Options{GOOS: program.Simulated}
)

// testBinary is the running test binary, recompiled for the simulation.
type testBinary struct {
	program.Built
	runner *simulated.Runner
}

// buildTests compiles the package's tests for the simulation, once per process.
var buildTests = sync.OnceValues(func() (b testBinary, err error) {
	ctx := context.Background() // all tests share the result
	b.Built, err = program.Package{Dir: packageDir, Test: true, Tags: buildTags()}.Build(ctx, forSimulation)
	if errors.As(err, new(*program.Obstacle)) { // an import that does not work in the simulation
		return b, fmt.Errorf("%w\nuse natstest.Start, which runs the servers as child processes", err)
	}
	if err == nil {
		b.runner, err = simulated.NewRunnerWith(ctx, b.Path, nil)
	}
	return b, err
})

// buildTags returns the build tags of the running binary.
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
	name            string
	job             simulated.Job // the server and the topology
	configuredSeeds uint64        // the number of seeds if NATSTEST_SEEDS is not set
	seeds           uint64
}

// simulate runs the calling test in one simulated world for each seed, in parallel. It ignores body, which is called
// only inside the simulation.
func simulate(t *testing.T, o Options, _ func(*testing.T, *Cluster)) {
	t.Helper()
	s := &simulatedTest{name: t.Name()}
	if err := s.prepare(t.Context(), o); err != nil {
		t.Fatalf("cannot simulate this test: %v", err)
	}
	var workers sync.WaitGroup
	var lastSeed atomic.Uint64
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed := lastSeed.Add(1); seed <= s.seeds && !t.Failed(); seed = lastSeed.Add(1) {
				t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { s.run(t, seed) })
			}
		})
	}
	workers.Wait()
}

// prepare builds the test binary and the server, and sets up the job that all seeds share.
func (s *simulatedTest) prepare(ctx context.Context, o Options) (err error) {
	s.configuredSeeds = uint64(cmp.Or(o.Seeds, defaultSeeds))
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
	server.Source = "" // a host path would make the run differ between machines
	s.job = simulated.Job{Build: server, Topology: o.topology().OrDefault()}
	s.job.Experiment, err = json.Marshal(config)
	if err != nil {
		return err
	}
	return s.runner.Add(ctx, server)
}

// run simulates one seed, and reports its output and result to t.
func (s *simulatedTest) run(t *testing.T, seed uint64) {
	job := s.job
	job.Seed = seed
	world, machine, err := s.runner.World(job)
	if err != nil {
		t.Fatal(err)
	}
	defer world.Close()
	var log bytes.Buffer
	world.Log = &log
	if err := s.start(t, machine); err != nil {
		t.Fatal(err)
	}
	// Run for longer than the test's own timeout, so that a test that hangs can print its goroutines.
	world.RunUntil(2*virtualTimeout, func() bool { return !machine.Running() })
	wrote := func(file string) bool { return machine.ExitCode() == 0 && len(machine.Root.Files(file)) > 0 }
	switch {
	case wrote(passedFile):
		return
	case wrote(skippedFile):
		t.SkipNow()
	case machine.ExitCode() == 0:
		t.Error("the simulated test ended without calling Simulate; " +
			"check whether it depends on environment variables or flags, which the simulation does not get")
	}
	// An obstacle is an import that does not work in the simulation.
	if s.Obstacle != nil {
		t.Logf("if the test needs this import, use natstest.Start: %v", s.Obstacle)
	}
	t.Errorf("seed %d fails after %v of virtual time (run %s). Repeat it, with -artifacts for all logs:\n%s",
		seed, world.Now().Round(time.Millisecond), world.Hash(), s.command(t.Name(), seed))
	if err := os.WriteFile(filepath.Join(t.ArtifactDir(), "machines.log"), log.Bytes(), 0o644); err != nil {
		t.Error(err)
	}
}

// framing matches what package testing prints around the output of tests.
var framing = regexp.MustCompile(`^(=== [A-Z]+ | *--- (PASS|FAIL|SKIP): |PASS$|FAIL$)`)

// start starts the test binary on m, and forwards its output to t.
func (s *simulatedTest) start(t *testing.T, m *simulation.Machine) error {
	m.Args = []string{"test", "-test.v", "-test.run=" + runPattern(s.name), fmt.Sprint("-test.timeout=", virtualTimeout)}
	m.OnLine = func(line string) {
		if !framing.MatchString(line) {
			_, _ = fmt.Fprintln(t.Output(), strings.TrimPrefix(line, "    ")) // cannot fail
		}
	}
	if err := simulated.WorkIn(m, packageDir, s.Module); err != nil {
		return err
	}
	return m.Start()
}

// command returns the shell command that reruns the subtest of one seed.
func (s *simulatedTest) command(subtest string, seed uint64) string {
	command := fmt.Sprintf("go test %s -run %s", s.ImportPath, plan.ShellQuote(runPattern(subtest)))
	if tags := buildTags(); tags != "" {
		command += " -tags " + plan.ShellQuote(tags)
	}
	if seed > s.configuredSeeds {
		command = fmt.Sprintf("%s=%d %s", seedsVariable, seed, command)
	}
	return command
}

// runPattern returns the pattern for 'go test -run' that selects exactly the named test.
func runPattern(name string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
}
