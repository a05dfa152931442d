package judge_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/render"
)

func TestProofNamesTheKnownBug(t *testing.T) {
	h := &history.History{
		Ops: []history.Op{{ID: 1, Client: "p", Kind: history.Publish, Target: "wq", Value: "job", Invoke: second,
			Complete: 2 * second, Outcome: history.OK, Seq: 1}},
		Deliveries: []history.Delivery{{Client: "w", Kind: "pull", Target: "wq", Value: "job", Seq: 1, Count: 1,
			At: 3 * second, Said: "nak"}},
		Drains: []history.Drain{{Target: "wq", At: 7 * second, Complete: true, First: 2, Last: 1}},
	}
	ev := sample.Evidence("node-kill", sample.Positive("jobs", "Jobs stay.", check.WorkQueue{Target: "wq", MaxDeliver: 1}))
	ev.Build.Kind, ev.Build.Version = "nats-server", "v2.12.3"
	p, _ := sample.Outputs(t, h, ev)
	sample.WantInOrder(t, map[string]string{"diagnosis": render.DiagnosisText(p.Failures()[0])}, "max_deliver (1)",
		"7845", "v2.12.5")
}
