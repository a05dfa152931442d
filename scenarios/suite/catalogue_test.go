package suite_test

import (
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
)

var _ = Describe("The rest of the catalogue", func() {
	for _, s := range scenarios.All() {
		if !label.IsCore(s) && s.Family != regressions.Family {
			Describe(s.Name+": "+s.Doc, scenario(s.Name), func() { run() })
		}
	}
})

// Without the queue, only a serial spec is alone. Otherwise [run] has repeated them.
var _ = Describe("a cluster of three", func() {
	It("scenarios in which the machine stalled run once more, alone", Serial, GracePeriod(gracePeriod),
		func(spec SpecContext) {
			runtime.SetDefaultGOMAXPROCS() // the other processes have ended
			ctx, stop := until(spec, gone)
			defer stop()
			repeats, err := harness.RerunAllStalled(ctx, progress)
			for _, p := range repeats {
				AddReportEntry(p.Evidence.Scenario, string(p.Status)+": "+p.Why)
			}
			Expect(err).NotTo(HaveOccurred())
			for _, p := range repeats {
				Expect(&p).To(Pass())
			}
		}, NodeTimeout(fullTimeout))
})

// A new scenario of a founding family needs a container in that family's file.
func TestEachScenarioRunsOnce(t *testing.T) {
	var names []string
	for _, spec := range PreviewSpecs(title).SpecReports {
		if s, ok := scenarioOf(spec); ok && slices.Contains(spec.LeafNodeLabels, label.Verdict) {
			names = append(names, s.Name)
		}
	}
	NewWithT(t).Expect(names).To(ConsistOf(slices.Collect(maps.Keys(catalogue))))
}

func TestEachLabelSelectsInTheCommandToo(t *testing.T) {
	all := scenarios.All()
	for _, spec := range PreviewSpecs(title).SpecReports {
		for _, l := range spec.Labels() {
			if _, err := scenarios.Select(all, l, false); err != nil && l != "Serial" { // Ginkgo adds that one
				t.Error(err)
			}
		}
	}
}

func TestFocusFindsEachScenarioByItsName(t *testing.T) {
	for _, spec := range PreviewSpecs(title).SpecReports {
		if s, ok := scenarioOf(spec); ok && !strings.Contains(spec.FullText(), s.Name) {
			t.Errorf("--focus=%s does not select %q", s.Name, spec.FullText())
		}
	}
}
