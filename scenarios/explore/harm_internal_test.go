package explore

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/internal/explore/raft"
	"github.com/unibus/unibus/sut/cluster/simulation"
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
		{check.Of(check.StreamAccounting{}), check.CodeNotRemoved, 1},
		{check.Of(check.KeyRemoval{}), check.CodeCameBack, 1},
		{check.Of(check.JetStream{}), "stream-came-back", 1},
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

func TestABaselineThatFailsTooExcusesNoUndoneRemoval(t *testing.T) {
	for _, c := range []struct {
		facts    []string
		findings int
	}{
		{[]string{"on-leader", "deletion"}, 1},
		{[]string{"on-replica", "purge"}, 1},
		{[]string{"came-back"}, 1},
		{[]string{"before-creation"}, 1},
		{[]string{"on-leader", "max_msgs"}, 1},
		{[]string{"on-leader", "deletion", "room-again"}, 1},
		{[]string{"on-leader", "max_msgs", "room-again"}, 0},
		{[]string{"on-leader", "acks"}, 0},
	} {
		// A harmless violation of the same rule comes first, and must not decide the harm of the second.
		r := Result{build: "membershipd", compared: map[Failure]comparison{}}
		r.fail("model-allows", check.CodeNotRemoved, violations(check.Result{Code: check.CodeNotRemoved,
			Witnesses: []check.Witness{
				{Text: "Message 6.", About: &check.About{Facts: []string{"on-replica", "acks"}}},
				{Text: "Message 7.", About: &check.About{Facts: c.facts}},
			}})...)
		for _, f := range r.Failed {
			r.compared[f] = comparison{verdict: baselineFails}
		}
		var total Summary
		total.Count(r)
		if total.Findings() != c.findings {
			t.Errorf("%v gives %d findings, want %d", c.facts, total.Findings(), c.findings)
		}
	}
}

func TestNoKnownBugExcusesALossInAnExperiment(t *testing.T) {
	for _, c := range []struct {
		code, stream, fact, bug string
		loses                   bool
	}{
		{"copy-differs", "M [R1, file, discard_new, mirror]", "other-message", "mirror-shifted", true},
		{"condition-ignored", "S [R3, file]", "newer-on-wildcard", "expected-wildcard", true},
		{"wrong-state", "S [R3, file; after restart]", "deleted-twice", "deleted-twice", false},
	} {
		for _, ofExperiment := range []bool{false, true} {
			r := Result{build: "nats-server@v2.15.3", ofExperiment: ofExperiment}
			r.fail("model-allows", c.code, symptom{detail: "Stream " + c.stream, identity: Identity{Facts: c.fact}})
			var total Summary
			total.Count(r)
			f := (Setup{}).Finding(r, r.Failed[0])
			counts := ofExperiment && c.loses
			if (total.Findings() == 1) != counts || f.SetAside() == counts || f.Known+f.Resembles != c.bug {
				t.Errorf("%+v, in an experiment: %t: %d findings, known as %q, resembles %q", c, ofExperiment,
					total.Findings(), f.Known, f.Resembles)
			}
		}
	}
}

func TestAStallOfABugThatLosesDataCountsInAnExperiment(t *testing.T) {
	stored := must(ReadFinding("../regress/testdata/update-crash.json"))(t)
	const log = "[3] 2030/01/01 00:00:11.000000 [WRN] Stream metafile \"meta.inf\": checksums do not match"
	for ofExperiment, known := range map[bool]string{false: "update-crash", true: ""} {
		r := Result{Run: stored.Run, build: stored.Build, ofExperiment: ofExperiment,
			logs: nodeLogs{simulation.Epoch, map[string]string{"n1": log}}}
		r.fail("converged", check.CodeNotConverged, symptom{detail: "The cluster must recover."})
		if got := r.Known(r.Failed[0]); got != known {
			t.Errorf("in an experiment: %t: known as %q, want %q", ofExperiment, got, known)
		}
	}
}
