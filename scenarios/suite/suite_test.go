package suite_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	. "github.com/onsi/ginkgo/v2"
	"github.com/onsi/ginkgo/v2/types"
	. "github.com/onsi/gomega"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/executor"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/scenarios/suite"
)

const title = "unibus chaos"

// Flags of a suite that is started by itself, as in 'chaos run'. With ginkgo they follow "--".
var (
	sut     = flag.String("sut", "membershipd", "system under test, such as nats-server@v2.15.3")
	seed    = flag.Uint64("seed", 0, "seed of targets, schedules and payloads (default a new one)")
	backend = flag.String("backend", "auto", "docker, simulation, process or auto")
	out     = flag.String("out", "../../proofs-suite", "folder for the bundles")
	full    = flag.Bool("full", false, "every case, where the default is a sample")
)

// The state of this process of the suite.
var (
	selected []string // scenarios of a suite that was started by itself
	harness  executor.Executor
	progress func(engine.Progress) // nil without the command
	gone     <-chan struct{}
)

// TestMain lets 'go test -parallel N ./...' include this package. Ginkgo refuses the flag, which has no effect here.
func TestMain(m *testing.M) {
	os.Args = slices.DeleteFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.parallel=") })
	m.Run()
}

// TestScenarios runs the specs if the chaos command, ginkgo or a flag asks for them. Plain 'go test' does not.
func TestScenarios(t *testing.T) {
	cfg, err := underCommand()
	asked := cfg != nil || err != nil
	flag.Visit(func(f *flag.Flag) { asked = asked || f.Name == "test.run" || !strings.HasPrefix(f.Name, "test.") })
	if !asked {
		t.Skip("no flag asks for specs; the long tests run the founding ones")
	}
	runSpecs(t)
}

// runSpecs runs what the command or a filter selects. With neither, it runs the six founding promises.
// Ginkgo allows one run in a process.
func runSpecs(t *testing.T) {
	if selected != nil {
		t.Skip("the specs have run")
	}
	cfg, err := underCommand()
	if err != nil {
		t.Fatal(err)
	}
	specs, reporter := GinkgoConfiguration()
	specs.RandomizeAllSpecs = true // otherwise Ginkgo ignores priorities within a container, and sorts by name
	reporter.GithubOutput = os.Getenv("GITHUB_ACTIONS") == "true"
	switch {
	case cfg != nil:
		specs.LabelFilter = "scenario: isSubsetOf {" + strings.Join(cfg.Scenarios, ",") + "}"
	case testing.Short():
		t.Skip("runs clusters")
	case specs.LabelFilter == "" && len(specs.FocusStrings)+len(specs.FocusFiles) == 0:
		specs.LabelFilter = "founding && !nightly"
	}
	for _, spec := range PreviewSpecs(title, specs, reporter).SpecReports {
		if s, ok := scenarioOf(spec); ok && spec.State != types.SpecStateSkipped {
			selected = append(selected, s.Name)
		}
	}
	if len(selected) == 0 {
		t.Fatal("the filter selects no scenario; labels are the names and families of 'chaos list'")
	}
	RegisterFailHandler(Fail)
	if cfg != nil {
		discardHangups()
	}
	defer awaitScenarios()
	RunSpecs(t, title, specs, reporter)
}

var _ = SynchronizedBeforeSuite(func(ctx SpecContext) []byte {
	cfg, _ := underCommand() // TestScenarios has seen the error
	if cfg == nil {
		cfg = new(prepare(ctx))
	}
	encoded, err := json.Marshal(cfg)
	Expect(err).NotTo(HaveOccurred())
	return encoded
}, func(ctx SpecContext, encoded []byte) {
	Expect(json.Unmarshal(encoded, &harness.Config)).To(Succeed())
	var err error
	progress, gone, err = progressTo(os.Getenv(suite.ProgressEnv))
	Expect(err).NotTo(HaveOccurred())
	harness.Simulator, err = executor.Simulator(context.WithoutCancel(ctx), harness.Config, os.Stdout)
	Expect(err).NotTo(HaveOccurred())
})

// prepare builds what the selected scenarios need. When all processes have ended, the run gets its report.
func prepare(ctx context.Context) suite.Config {
	specs, _ := GinkgoConfiguration()
	dir, err := filepath.Abs(*out)
	Expect(err).NotTo(HaveOccurred())
	o := &runner.Options{Scenarios: strings.Join(selected, ","), SUT: *sut, Backend: *backend, Seed: *seed, Full: *full,
		Procs: specs.ParallelTotal, Out: dir, Version: "suite"}
	flag.Visit(func(f *flag.Flag) { o.Seeded = o.Seeded || f.Name == "seed" })
	cfg, finish, err := runner.Prepare(ctx, o, os.Stdout)
	Expect(err).NotTo(HaveOccurred())
	DeferCleanup(func(ctx context.Context) {
		_, err := harness.RerunAllStalled(ctx, nil) // a filter leaves the spec for that out
		Expect(errors.Join(err, finish(ctx))).To(Succeed())
	}, GracePeriod(gracePeriod))
	return cfg
}

var _ = ReportAfterSuite("JUnit", func(report Report) {
	if cfg, _ := underCommand(); cfg != nil && !report.SuiteConfig.DryRun {
		Expect(writeJUnit(report, cfg)).To(Succeed())
	}
})
