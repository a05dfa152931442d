package waitfor_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// publish records ten publishes a second. After the first second they fail for the time of an outage.
func publish(ctx context.Context, rec *history.Recorder, client string, outage time.Duration) {
	for n := 0; await.Sleep(ctx, 100*time.Millisecond); n++ {
		op := history.Op{Client: client, Kind: history.Publish, Target: client, Value: fmt.Sprint(n), Outcome: history.OK}
		if at := time.Duration(rec.Now()); at >= time.Second && at < time.Second+outage {
			op.Outcome = history.Failed
		}
		rec.Invoke(&op)
		rec.Complete(&op)
	}
}

func TestHoldsEndWithTheirEvidence(t *testing.T) {
	w, hit, evidence := engine.Window("from", "to"), []string{"hit"}, waitfor.Evidence("to")
	for name, c := range map[string]struct {
		step          engine.Step
		claim         check.Checker
		outage, lasts time.Duration // in seconds
		code          string
	}{
		"fast failover":    {evidence, check.ClientGaps{Window: w, MaxGapSeconds: 30}, 1, 1, ""},
		"within the bound": {evidence, check.ClientGaps{Window: w, MaxGapSeconds: 30}, 25, 25, ""},
		"beyond the bound": {evidence, check.ClientGaps{Window: w, MaxGapSeconds: 3}, 5, 13, check.CodeGapTooLong},
		"never served": {evidence, check.Availability{Window: w, Targets: hit, MaxGapSeconds: 30}, 99, 40,
			check.CodeGapTooLong},
		"enough acks":     {evidence, check.Availability{Window: w, Targets: hit, MinOK: 20}, 3, 5, ""},
		"enough attempts": {evidence, check.NoAck{Window: w, Targets: hit, GraceSeconds: 2, MinAttempts: 30}, 99, 4, ""},
		"enough ops":      {waitfor.Traffic(), check.Preconditions{MinOps: 100}, 0, 4, ""},
		"enough messages": {waitfor.Traffic(), check.StreamAccounting{Target: "hit", MinAcked: 50}, 2, 6, check.CodeNoDrain},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, err := engine.Planned(engine.Scenario{
				Steps: func(*engine.Plan) []engine.Step {
					return []engine.Step{engine.Mark("from"), engine.Hold("served", time.Second), c.step, engine.Mark("to")}
				},
				Claims: func(*engine.Run) []reports.Claim { return []reports.Claim{engine.Claim("c", "", c.claim)} },
			}, cluster.NATSServer, 1, false)
			if err != nil {
				t.Fatal(err)
			}
			go publish(t.Context(), r.Rec, "hit", c.outage*time.Second)
			go publish(t.Context(), r.Rec, "spared", 0)
			for _, s := range r.Steps {
				if err := s.Do(t.Context(), r); err != nil {
					t.Fatal(err)
				}
			}
			if held := time.Duration(r.Rec.Now()).Round(time.Second) - time.Second; held != c.lasts*time.Second {
				t.Errorf("%s: held for %v of virtual time, want %d s", name, held, c.lasts)
			}
			r.Rec.Last(func(h *history.History) {
				if res := check.Judge(c.claim, h); res.Code != c.code {
					t.Errorf("%s: %q (%s), want %q", name, res.Code, res.Reason, c.code)
				}
			})
		})
	}
}
