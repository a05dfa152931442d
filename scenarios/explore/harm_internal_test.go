package explore

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/internal/explore/raft"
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
		{check.Of(check.JetStream{}), "condition-ignored", 1},
		{check.Of(check.JetStream{}), "copy-differs", 1},
		{check.Of(check.Appends{}), check.CodeExpectation, 1},
		{check.Of(check.Consumers{}), check.CodeDelivDiffers, 1},
		{check.Of(check.StaleReads{}), check.CodeNeverSent, 1},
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

func TestNoKnownBugExcusesALossOnMembershipd(t *testing.T) {
	for _, c := range []struct{ code, stream, fact, onServer string }{
		{"copy-differs", "M [R1, file, discard_new, mirror]", "other-message", "mirror-shifted"},
		{"copy-differs", "M [R3, file, discard_new, mirror]", "other-message", ""},
		{"condition-ignored", "S [R3, file]", "newer-on-wildcard", "expected-wildcard"},
		{"condition-ignored", "S [R3, file]", "newer-on-subject", ""},
	} {
		for build, known := range map[string]string{"membershipd": "", "nats-server@v2.15.3": c.onServer} {
			r := Result{build: build}
			r.fail("model-allows", c.code, symptom{detail: "Stream " + c.stream, identity: Identity{Facts: c.fact}})
			if f := (Setup{}).Finding(r, r.Failed[0]); f.Known != known || f.Loss != (build == "membershipd") {
				t.Errorf("%+v: on %s it is known as %q, and a loss: %t", c, build, f.Known, f.Loss)
			}
		}
	}
}
