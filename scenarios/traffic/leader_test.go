package traffic_test

import (
	"context"
	"io"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// No client reaches these nodes, so no leadership moves.
func TestNodeDoesNotBecomeLeader(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for name, c := range map[string]struct {
		step      engine.Step
		continues bool
	}{
		"must lead": {traffic.MakeLeaderWithin("node", enginetest.Soon, traffic.OrdersStream), false},
		"may lead":  {traffic.TryMakeLeaderWithin("node", enginetest.Soon), true},
	} {
		t.Run(name, func(t *testing.T) {
			continued := false
			s := enginetest.Scenario(engine.StartAll(), engine.Choose("node", faults.Nodes("n2")), c.step,
				engine.Do("next", func(context.Context, *engine.Run) error { continued = true; return nil }))
			got := enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t})
			if continued != c.continues || len(got.Evidence.Errors) > 0 {
				t.Errorf("the next step ran: %t, want %t; errors %q", continued, c.continues, got.Evidence.Errors)
			}
			if !c.continues && got.Status != reports.StatusInconclusive {
				t.Errorf("the status is %s: %s", got.Status, got.Why)
			}
		})
	}
}

func TestReadFromNode(t *testing.T) {
	for name, c := range map[string]struct {
		leaders []string // before and after everything is read back
		want    check.Verdict
	}{
		"the node leads":          {[]string{"n2", "n2"}, check.Pass},
		"another node leads":      {[]string{"n1", "n1"}, check.Inconclusive},
		"it loses the leadership": {[]string{"n2", "n3"}, check.Inconclusive},
		"it leads too late":       {[]string{"n3", "n2"}, check.Inconclusive},
		"one measurement":         {[]string{"n2"}, check.Inconclusive},
		"no measurement":          {nil, check.Inconclusive},
	} {
		t.Run(name, func(t *testing.T) {
			rec, err := history.NewRecorder(io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			b := &enginetest.Backend{T: t}
			fake, err := b.NewCluster(t.Context(), cluster.Spec{})
			if err != nil {
				t.Fatal(err)
			}
			r := &engine.Run{Cluster: fake, Rec: rec, Chosen: map[string][]cluster.NodeID{"node": {"n2"}}}
			for i, leader := range c.leaders {
				for _, n := range b.Clusters[0].Members {
					n.ReportLeader(leader)
				}
				if err := traffic.RecordLeader(traffic.LeaderMarks[i], "node").Do(t.Context(), r); err != nil {
					t.Fatal(err)
				}
			}
			rec.Last(func(h *history.History) {
				if res, err := traffic.ReadFromNode().Spec.Run(h); err != nil || res.Verdict != c.want {
					t.Errorf("%v: %+v (%v)", res.Verdict, res, err)
				}
			})
		})
	}
}
