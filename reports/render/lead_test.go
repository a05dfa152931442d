package render_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/render"
)

func stopEarly(h *history.History, why string) {
	h.Events = append(h.Events, history.Event{At: 8 * second, Kind: "phase", Name: "inject kill"},
		history.Event{At: 9 * second, Kind: "note", Name: "scenario stopped early", Detail: why})
}

func needsMark(id string) reports.Claim {
	return sample.Positive(id, "Writes go on.", check.Availability{Window: check.Window{From: "steady", To: "faults-end"}})
}

func tooSlow() reports.Claim {
	return sample.Positive("write-gap", "Writes go on.", check.Availability{Window: check.Window{From: "steady"},
		WithinSeconds: 0.0001})
}

func TestNotExaminedStandsBesideAPass(t *testing.T) {
	ev := sample.Evidence("node-kill", sample.Intact())
	ev.NotExamined = []string{"The mirror <img src=x> | M gets no claim."}
	p, all := sample.Outputs(t, sample.SmallHistory(), ev)
	if p.Status != reports.StatusPass {
		t.Errorf("%s: %s", p.Status, p.Why)
	}
	sample.WantInOrder(t, all, "Not checked", ev.NotExamined[0])
	if want := "0 of 60 acknowledged writes lost (test clients' messages)"; !strings.Contains(all["headline"], want) {
		t.Errorf("the headline is %q", all["headline"])
	}
}

func TestNoZeroLossAboveARunThatDidNotPass(t *testing.T) {
	for _, other := range []reports.Claim{tooSlow(), needsMark("open")} {
		_, all := sample.Outputs(t, sample.SmallHistory(), sample.Evidence("node-kill", sample.Intact(), other))
		sample.WantInOrder(t, all, other.ID)
		sample.WantNowhere(t, all, "acknowledged writes lost")
	}
}

func TestAnApplicationsResultsComeFirst(t *testing.T) {
	h := sample.SmallHistory()
	h.Traffic = []*history.Traffic{{At: second, Done: second + 1, Kind: history.AppPublish, Instance: "shop",
		Subject: "orders", Stream: "ORDERS", Seq: 1, Reply: true, Outcome: history.OK}}
	h.Events = append(h.Events,
		history.CrashPoint{App: "<img>", When: "before a write to stream ORDERS", Fault: "kill-at-publish"}.Event())
	_, all := sample.Outputs(t, h, sample.Evidence("chaos", sample.Intact(),
		sample.Positive("app-publishes", "No publish is lost.", check.Application{Aspect: check.AppPublishes})))
	delete(all, "why")
	delete(all, "junit")
	sample.WantInOrder(t, all, "your application: 1 published message checked", "acknowledged writes lost")
	sample.WantInOrder(t, map[string]string{"report": all["report"]},
		"Crash points", "<img>", "before a write to stream ORDERS", "never hit")
}

func TestLostRevisionsAreCountedAndLead(t *testing.T) {
	h := sample.SmallHistory()
	for i := int64(1); i <= 3; i++ {
		h.Ops = append(h.Ops, history.Op{ID: 100 + i, Client: "kv", Kind: history.Put, Target: "carts", Key: "k",
			Value: fmt.Sprint(i), Invoke: i * second, Complete: i*second + 1e6, Outcome: history.OK, Seq: uint64(i)})
	}
	h.Items = append(h.Items, history.Item{Target: "carts", Seq: 3, Key: "k", Value: "3"})
	h.Drains = append(h.Drains, history.Drain{Target: "carts", At: 7 * second, Complete: true, Items: 1, First: 3,
		Last: 3})
	again := sample.Intact()
	again.ID = "the-same-writes"
	_, all := sample.Outputs(t, h, sample.Evidence("node-kill", tooSlow(), sample.Intact(), again,
		sample.Positive("kv-durable", "No revision is lost.", check.KVDurable{Target: "carts", History: 5})))
	sample.WantInOrder(t, all, "kv-durable", "write-gap")
	delete(all, "why")
	delete(all, "junit")
	sample.WantInOrder(t, all, "kv-durable", "2 of 63 acknowledged writes lost (test clients' messages and bucket writes)")
}

func TestReusedRevisionCountsAsLost(t *testing.T) {
	h := sample.SmallHistory()
	for i, revision := range []uint64{1, 1, 2} {
		at := int64(i+1) * second
		h.Ops = append(h.Ops, history.Op{ID: int64(100 + i), Client: "kv", Kind: history.Put, Target: "carts", Key: "k",
			Value: fmt.Sprint(i), Invoke: at, Complete: at + 1e6, Outcome: history.OK, Seq: revision})
	}
	h.Items = append(h.Items, history.Item{Target: "carts", Seq: 2, Key: "k", Value: "2"})
	h.Drains = append(h.Drains, history.Drain{Target: "carts", At: 7 * second, Complete: true, Items: 1, First: 2,
		Last: 2})
	p, _ := sample.Outputs(t, h, sample.Evidence("node-kill",
		sample.Positive("kv-linearizable", "The keys are registers.", check.KVLinearizable{Target: "carts"}),
		sample.Positive("kv-durable", "The last value stays.", check.KVDurable{Target: "carts", History: 1})))
	if got := render.Headline([]reports.Proof{p}); !strings.Contains(got, "1 of 3 acknowledged writes lost") {
		t.Error(got)
	}
	sample.WantInOrder(t, map[string]string{"terminal": render.OnTerminal([]reports.Proof{p}, 80, false)},
		"lost writes 1 (at most 0)", "missing at the end 0")
}

func TestEarlyEndGivesItsReason(t *testing.T) {
	const why = `there is no stream "<img src=x>"`
	claims := []reports.Claim{needsMark("first"), sample.Intact(), needsMark("second")}
	for name, end := range map[string]func(*history.History, *reports.Evidence){
		"cluster": func(h *history.History, _ *reports.Evidence) { stopEarly(h, why) },
		"harness": func(_ *history.History, ev *reports.Evidence) { ev.Errors = []string{why} },
	} {
		t.Run(name, func(t *testing.T) {
			h, ev := sample.SmallHistory(), sample.Evidence("node-kill", claims...)
			end(h, &ev)
			p, all := sample.Outputs(t, h, ev)
			sample.WantInOrder(t, all, why, "2 claims could be checked: first, second.")
			if p.Status != reports.StatusInconclusive || !strings.Contains(all["junit"], `failures="0" errors="1"`) {
				t.Errorf("%s\n%s", p.Status, all["junit"])
			}
			all["table"] = render.Table([]reports.Proof{p}, render.Claims)
			all["brief"] = render.Table([]reports.Proof{p}, render.Brief)
			sample.WantNowhere(t, all, "has no mark|no-mark|acknowledged writes lost")
		})
	}
}

func TestEarlyEndHidesNoOtherProblem(t *testing.T) {
	h := sample.SmallHistory()
	stopEarly(h, "no leader")
	unknown := reports.Claim{ID: "misspelt", Spec: check.Spec{Checker: "no-such-checker"}, Expect: check.Pass}
	_, all := sample.Outputs(t, h, sample.Evidence("node-kill", needsMark("open"), unknown))
	sample.WantInOrder(t, all, "no leader", "no-such-checker")
}

func TestAFailedStartIsExplainedOnceInTheNodesWords(t *testing.T) {
	const unmet = "0 of 3 nodes are ready"
	h := sample.SmallHistory()
	h.Health = append(h.Health, history.Health{Node: "n2", Probe: "ready", At: 7 * second, Code: 503,
		Reason: "no quorum\nthe users are not loaded yet"})
	gaveUp := history.ConvergedEvent("first start", history.Convergence{Seconds: 6, Why: unmet})
	gaveUp.At = 8 * second
	h.Events = append(h.Events, gaveUp)
	stopEarly(h, "not converged after 1m0s: "+unmet)
	p, _ := sample.Outputs(t, h, sample.Evidence("node-kill", needsMark("open"),
		sample.Positive("converged", "The cluster recovers.", check.Converged{})))
	got := strings.Join(strings.Fields(render.Headline([]reports.Proof{p})), " ")
	if strings.Count(got, unmet) != 1 || !strings.Contains(got, unmet+`; n2 says "no quorum"`) ||
		!strings.Contains(got, `stopped early at the step "inject kill".`) {
		t.Error(got)
	}
}

func TestCausesComeFirst(t *testing.T) {
	h := sample.SmallHistory()
	h.Items = h.Items[1:]
	h.Drains[0].Items--
	h.Events = append(h.Events, history.Event{At: 2 * second, Kind: check.KindAssertion, Name: "index out of order"})
	stopEarly(h, "no leader")
	p, all := sample.Outputs(t, h, sample.Evidence("node-kill", tooSlow(), sample.Intact(),
		sample.Positive("assertions-hold", "No assertion fails.", check.Assertions{})))
	sample.WantInOrder(t, all, "index out of order", "stream-intact", "no leader")
	if got := p.Failed(); len(got) != 3 || got[2].Claim.ID != "write-gap" {
		t.Errorf("failed: %+v", got)
	}
}

func TestPanicLeadsTheStepThatItBroke(t *testing.T) {
	h := sample.SmallHistory()
	exit := history.Exit{Node: "n1", At: 2 * second, Code: 2, Panicked: true, Said: "panic: nil map"}
	h.Events = append(h.Events, exit.Event(), history.Event{At: 8 * second, Kind: "phase", Name: "stop n1"},
		history.Event{At: 9 * second, Kind: "note", Name: "harness error", Detail: "stop n1: it does not run"})
	_, all := sample.Outputs(t, h, sample.Evidence("node-kill", needsMark("open"), tooSlow(),
		sample.Positive("no-unplanned-exit", "No server exits.", check.Exits{})))
	sample.WantInOrder(t, all, "panic: nil map", "it does not run", "1 claim could be checked")
	sample.WantNowhere(t, all, "has no mark|harness failed")
}

func TestOperatorActionIsNoFaultAndItsRefusalNoErrorOfTheHarness(t *testing.T) {
	h, ev := sample.SmallHistory(), sample.Evidence("node-kill", sample.Intact())
	action := func(at int64, name string, stage history.Stage, detail string) {
		h.Events = append(h.Events, history.Event{At: at * second, Kind: "fault", Name: name, Stage: stage,
			Detail: detail, Data: map[string]any{history.DataAction: true}})
	}
	action(8, "purge[ORDERS]", history.StageInForce, "it is empty")
	action(9, "move-stream[ORDERS]", history.StageNotSeen, "refused: no suitable peers")
	ev.Errors = []string{"do move-stream: refused: no suitable peers"}
	_, all := sample.Outputs(t, h, ev)
	sample.WantNowhere(t, all, "harness failed")
	sample.WantInOrder(t, map[string]string{"report": all["report"]}, "was refused: no suitable peers",
		"1 operator action")
}

func TestInterruptIsNoErrorOfTheHarnessAndHidesNone(t *testing.T) {
	ev := sample.Evidence("node-kill", sample.Intact())
	ev.Interrupted, ev.Errors = true, []string{"hold: interrupted: signal"}
	_, all := sample.Outputs(t, sample.SmallHistory(), ev)
	sample.WantNowhere(t, all, "harness failed")
	sample.WantInOrder(t, map[string]string{"report": all["report"]}, "The run was interrupted at the step")

	ev.Errors = append(ev.Errors, "collect the logs: the disk is full")
	_, all = sample.Outputs(t, sample.SmallHistory(), ev)
	sample.WantInOrder(t, map[string]string{"report": all["report"]}, "The run was interrupted at the step",
		"The harness failed", "the disk is full")
}

func TestHeadlineHasAnExampleOfTheFailure(t *testing.T) {
	p, all := sample.Outputs(t, sample.SmallHistory(), sample.Evidence("node-kill", tooSlow()))
	if want := p.Failed()[0].Result.Witnesses[0].Text; !strings.Contains(all["headline"], want) {
		t.Errorf("%q lacks %q", all["headline"], want)
	}
}

func TestIndexMissesAPlannedScenario(t *testing.T) {
	ev := sample.Evidence("node-kill", sample.Intact())
	ev.Plan.Scenarios = append(ev.Plan.Scenarios, "partition")
	_, all := sample.Outputs(t, sample.SmallHistory(), ev)
	pages := map[string]string{"index": all["index"], "summary": all["summary"]}
	sample.WantInOrder(t, pages, "2 scenarios: 1 pass, 1 inconclusive.", "INCONCLUSIVE partition: ")
}

func TestInconclusiveRunIsNoGreenJUnit(t *testing.T) {
	_, all := sample.Outputs(t, sample.SmallHistory(), sample.Evidence("node-kill", sample.Intact(), sample.Intact()))
	if !strings.Contains(all["junit"], `errors="1"`) {
		t.Error(all["junit"])
	}
}

func TestNoTimeForWhatDidNotHappen(t *testing.T) {
	h := sample.SmallHistory()
	h.Events = append(h.Events, history.ConvergedEvent("first start", history.Convergence{Why: "no node is ready"}))
	p, _ := sample.Outputs(t, h, sample.Evidence("node-kill",
		sample.Positive("recovery", "It recovers.", check.Converged{})))
	table := render.Table([]reports.Proof{p}, render.Claims)
	if strings.Contains(table, " 0 s") || len(p.Timings()) > 0 {
		t.Errorf("timings %v\n%s", p.Timings(), table)
	}
}

func TestAControlThatFailsForAnotherCauseIsNotSaidToHold(t *testing.T) {
	h := sample.SmallHistory()
	h.Items = h.Items[1:]
	h.Drains[0].Items--
	control := sample.Intact()
	control.Expect, control.ExpectCode = check.Fail, check.CodeDuplicated
	p := sample.Proof(t, sample.Evidence("node-kill", control), h)
	if got := render.Table([]reports.Proof{p}, render.Brief); !strings.Contains(got, "FAIL, other cause") {
		t.Error(got)
	}
}
