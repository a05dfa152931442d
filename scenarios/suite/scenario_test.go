package suite_test

import (
	"context"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/sut/cluster"
)

// A scenario ends after its timeout. The grace period is for the removal of its cluster.
const (
	usualTimeout = 45 * time.Minute // with the time in the queue, as behind the Go tests
	fullTimeout  = 3 * time.Hour
	gracePeriod  = 3 * time.Minute
)

var catalogue = func() map[string]engine.Scenario {
	all := map[string]engine.Scenario{}
	for _, s := range scenarios.All() {
		all[s.Name] = s
	}
	return all
}()

// scenario has the decorators of a container whose specs all read one run.
func scenario(name string) []any {
	s := catalogue[name]
	priority := s.Seconds // the longest start first
	if cfg, _ := underCommand(); cfg != nil {
		priority = len(cfg.Scenarios) - slices.Index(cfg.Scenarios, name)
	}
	decorators := []any{Ordered, ContinueOnFailure, Label(label.Of(s)...), SpecPriority(priority)}
	// Ginkgo runs serial specs last. The Go tests come early, so the queue keeps the others away from them.
	if byQueue := label.StartsEarly(s) && hasQueue(); s.Load == engine.Exclusive && !byQueue {
		return append(decorators, Serial)
	}
	return decorators
}

func hasQueue() bool {
	setting, _ := queue.ReadSetting() // the run has checked it
	return !setting.Off
}

func scenarioOf(spec SpecReport) (engine.Scenario, bool) {
	for _, l := range spec.Labels() {
		if name, ok := strings.CutPrefix(l, label.Scenario); ok {
			return catalogue[name], true
		}
	}
	return engine.Scenario{}, false
}

// run plays the container's scenario before its first spec, and adds the spec that all claims hold.
func run() *reports.Proof {
	proof := new(reports.Proof)
	BeforeAll(func(spec SpecContext) {
		s, _ := scenarioOf(CurrentSpecReport())
		if !slices.Contains(harness.Config.Scenarios, s.Name) {
			Skip("it does not apply to " + *sut)
		}
		if CurrentSpecReport().IsSerial {
			runtime.SetDefaultGOMAXPROCS() // the other processes have ended
		}
		ctx, stop := until(spec, gone)
		defer stop()
		var err error
		*proof, err = play(ctx, s)
		Expect(err).NotTo(HaveOccurred(), "the harness failed")
		AddReportEntry("proof", filepath.Join(harness.Config.OutDir, s.Name), ReportEntryVisibilityFailureOrVerbose)
		switch {
		case proof.Stalled() && proof.Evidence.Repeats == "":
			Skip("STALLED, so it is repeated at the end: " + proof.Why)
		case proof.Status == reports.StatusNotRun:
			Skip("NOT RUN: " + proof.Why)
		}
	}, NodeTimeout(2*timeout()+gracePeriod), GracePeriod(gracePeriod), Offset(1))
	It("proves every claim", Label(label.Verdict), Offset(1), func() { Expect(proof).To(Pass()) })
	return proof
}

// play repeats a scenario in which the machine stalled, so that its specs read the run that counts. The timeout of
// each run is its own: that of Ginkgo would look like an interrupt.
func play(ctx context.Context, s engine.Scenario) (reports.Proof, error) {
	playing.Add(1)
	defer playing.Done()
	first, cancel := context.WithTimeout(ctx, timeout())
	defer cancel()
	proof, err := harness.Run(first, s, narrate(ctx))
	specs, _ := GinkgoConfiguration()
	canBeAlone := hasQueue() || specs.ParallelTotal == 1 || CurrentSpecReport().IsSerial
	if err != nil || !proof.Stalled() || !canBeAlone {
		return proof, err
	}
	second, cancel := context.WithTimeout(ctx, timeout())
	defer cancel()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	runtime.SetDefaultGOMAXPROCS()
	repeat, err := harness.RerunIfStalled(second, s, narrate(ctx))
	if repeat == nil {
		return proof, err
	}
	AddReportEntry("repeated", "the machine stalled in the first run: "+proof.Why)
	return *repeat, err
}

func timeout() time.Duration {
	if cfg, _ := underCommand(); cfg != nil && !cfg.Full {
		return usualTimeout + 3*cfg.Random.For // For does not count waits for convergence
	}
	return fullTimeout
}

// narrate makes a By of each step until ctx ends. After that Ginkgo may have abandoned the spec, and By would end
// the process.
func narrate(ctx context.Context) func(engine.Progress) {
	var last atomic.Value
	return func(p engine.Progress) {
		if p.Phase != "" && ctx.Err() == nil && last.Swap(p.Phase) != p.Phase {
			By(p.Phase)
		}
		if progress != nil {
			progress(p)
		}
	}
}

// onlyIfPromised skips a spec on a build that does not make its promise.
func onlyIfPromised(p cluster.Promise) {
	if !harness.Config.Build.Kind.Server().Promises(p) {
		Skip("this build does not promise it")
	}
}
