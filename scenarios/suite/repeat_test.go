package suite_test

import (
	"context"
	"testing"
	"time"

	. "github.com/onsi/gomega"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/suite"
)

// A fate is what happens to the only step of a run.
type fate struct{ timesOut, machineStalls bool }

// fated is a scenario whose runs meet these fates, one after the other.
func fated(fates ...fate) engine.Scenario {
	minute := [][2]int64{{0, int64(time.Minute)}}
	wait := engine.Do("wait", func(_ context.Context, r *engine.Run) error {
		f := fates[0]
		fates = fates[1:]
		r.Measure("wait", "", map[string]any{check.FigureFailed: f.timesOut, check.FigureWaits: minute})
		if f.machineStalls {
			r.Rec.Event(history.Stalls{CPU: minute}.Events()[0])
		}
		return nil
	})
	inTime := engine.Claim("in-time", "The wait ends in time.",
		check.Measured{Names: []string{"wait"}, Bounds: []check.Bound{check.Exactly(check.FigureFailed, 0)}})
	return engine.Scenario{Name: "fated", Family: "fated", Doc: "one wait", Mode: engine.Mode{NoCluster: true},
		Steps:  func(*engine.Plan) []engine.Step { return []engine.Step{wait} },
		Claims: func(*engine.Run) []reports.Claim { return []reports.Claim{inTime} }}
}

func TestOnlyAStalledRunIsRepeatedAndOnlyOnce(t *testing.T) {
	t.Setenv(queue.EnvVar, "off")
	passes, fails, stalls := fate{}, fate{timesOut: true}, fate{timesOut: true, machineStalls: true}
	for name, c := range map[string]struct {
		runs []fate
		want reports.Status
	}{
		"a pass":                  {[]fate{passes}, reports.StatusPass},
		"a failure":               {[]fate{fails}, reports.StatusFail},
		"a stall, then a pass":    {[]fate{stalls, passes}, reports.StatusPass},
		"a stall, then a failure": {[]fate{stalls, fails}, reports.StatusFail},
		"two stalls":              {[]fate{stalls, stalls}, reports.StatusInconclusive},
	} {
		t.Run(name, func(t *testing.T) {
			g, s, set := NewWithT(t), fated(c.runs...), enginetest.Settings(t, &enginetest.Backend{T: t})
			first, dir, err := engine.Execute(t.Context(), s, set)
			g.Expect(err).NotTo(HaveOccurred())
			if len(c.runs) > 1 {
				repeat, err := suite.Repeat(t.Context(), s, set)
				g.Expect(err).NotTo(HaveOccurred())
				g.Expect(repeat.Replaces(first)).To(BeTrue())
				g.Expect(bundle.ReadProof(dir + outdir.StalledSuffix)).To(HaveField("EvidenceDigest", first.EvidenceDigest))
			}
			g.Expect(suite.Repeat(t.Context(), s, set)).To(BeNil())
			g.Expect(bundle.ReadProof(dir)).To(HaveField("Status", c.want))
		})
	}
}
