package explore

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/internal/raft"
)

func TestABaselineThatFailsTooExcusesNoHarmToData(t *testing.T) {
	for _, c := range []struct {
		by       check.Spec
		code     string
		findings int
	}{
		{check.Of(check.ConsumerDelivery{}), check.CodeNotDelivered, 1},
		{check.Of(check.CatchUp{}), check.CodeSkipped, 1},
		{check.Of(check.JetStream{}), "content-changed", 1},
		{check.Spec{}, raft.CommitLost, 1},
		{check.Of(check.CoreDelivered{}), check.CodeSkipped, 0},
		{check.Of(check.StaleReads{}), check.CodeStaleRead, 0},
	} {
		r := Result{build: "membershipd", compared: map[Failure]comparison{}}
		r.fail("a-claim", c.code, withHarm(c.by.Harm(check.Result{Code: c.code}), []symptom{{detail: "Message 7."}})...)
		r.compared[r.Failed[0]] = comparison{verdict: baselineFails}
		var total Summary
		total.Count(r)
		if total.Findings() != c.findings {
			t.Errorf("%s of %q gives %d findings, want %d", c.code, c.by.Checker, total.Findings(), c.findings)
		}
	}
}
