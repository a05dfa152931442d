package reports_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// shopHistory adds two instances of an application, whose own audit fails after the second kill.
func shopHistory() *history.History {
	h := busyHistory(1, 5)
	for _, name := range []string{"shop-1", "shop-2"} {
		add := func(at int64, x history.Traffic) {
			x.At, x.Instance = at, name
			h.Traffic = append(h.Traffic, &x)
		}
		add(5*second, history.Traffic{Kind: history.AppStart})
		add(6*second, history.Traffic{Kind: history.AppConnect, Conn: 1, Node: "n2"})
		add(27*second, history.Traffic{Kind: history.AppDisconnect, Conn: 1, Node: "n2", By: history.ByServer})
		add(29*second, history.Traffic{Kind: history.AppLog, Text: "order 7: timeout <img src=x>"})
		add(40*second, history.Traffic{Kind: history.AppConnect, Conn: 2, Node: "n1"})
		for at := 6 * second; at < 27*second; at += second / 4 {
			add(at, history.Traffic{Kind: history.AppPublish, Subject: "orders.new"})
		}
	}
	h.Events = append(h.Events, history.Event{At: 29 * second, Kind: check.KindMeasured, Name: "audit",
		Detail: "order 7 has no invoice", Data: map[string]any{"ok": 0}})
	return h
}

func audit(id string) reports.Claim {
	return positive(id, "Every order has an invoice.",
		check.Measured{Names: []string{"audit"}, Bounds: []check.Bound{check.Exactly("ok", 1)}})
}

func TestFailureNamesFaultAndDeed(t *testing.T) {
	p, all := outputs(t, shopHistory(), sampleEvidence("shop", tooSlow(), audit("app-claim")))
	wantInOrder(t, all, "audit failed: order 7 has no invoice")
	wantNowhere(t, all, "ok is 0|wanted ok")
	delete(all, "why")
	delete(all, "matrix")
	wantInOrder(t, all, "app-claim", "kill[n2] at +27.000s, 2 s earlier")
	if fix := p.Failures()[0].Fix; fix != "" {
		t.Errorf("the record shows no cause, and the advice is %q", fix)
	}
	all["table"] = reports.Table([]reports.Proof{p}, reports.Claims)
	wantInOrder(t, all, "app-claim", "write-gap")
}

func TestWarningStandsBesideAPass(t *testing.T) {
	h := shopHistory()
	h.Traffic = append(h.Traffic, &history.Traffic{At: 80 * second, Kind: history.AppStream, Stream: "ORDERS",
		State: &history.State{Subjects: []string{"orders.*"}}})
	p, all := outputs(t, h, sampleEvidence("shop",
		positive("app-publishes", "No publish is lost.", check.Application{Aspect: check.AppPublishes})))
	if p.Status != reports.StatusPass || len(p.Warnings()) != 1 || !strings.Contains(all["junit"], `failures="0"`) {
		t.Fatalf("%s: %s", p.Status, p.Why)
	}
	delete(all, "matrix")
	wantInOrder(t, all, p.Warnings()[0].Observed)
	delete(all, "why")
	wantInOrder(t, all, "publish-without-ack", p.Warnings()[0].Fix)
}

func TestFaultOfAFailure(t *testing.T) {
	fault := func(name string, from, to int64) history.FaultRun {
		return history.FaultRun{Name: name, Decided: from * second, InForce: from * second, Healing: to * second}
	}
	faults := []history.FaultRun{fault("a#1", 10, 25), fault("b#2", 20, 30),
		{Name: "never in force", Decided: 35 * second}, fault("c#3", 50, 60)}
	for _, c := range []struct {
		code string
		at   int64
		want string
	}{
		{check.CodeWrongValue, 0, "none that the history links to this failure"},
		{check.CodeWrongValue, 9, "none before the failure"},
		{check.CodeWrongValue, 21, "a at +10.000s, still active; b at +20.000s, 1 s earlier"},
		{check.CodeWrongValue, 50, "c at +50.000s, at that moment"},
		{check.CodeWrongValue, 40, "b at +20.000s, 20 s earlier"},
		{check.CodeAckedMissing, 2, "a at +10.000s, 8 s later"},
		{check.CodeGapTooLong, 9, "a at +10.000s, 1 s later"},
	} {
		r := check.Result{Verdict: check.Fail, Code: c.code, Witnesses: []check.Witness{{At: c.at * second}}}
		d := reports.Proof{Faults: faults, Claims: []reports.ClaimResult{{Result: r}}}.Failures()[0]
		if d.Fault != c.want || d.Fix != "" {
			t.Errorf("%s at %d s: got %+v, want the fault %q and no general advice", c.code, c.at, d, c.want)
		}
	}
}

func TestTableShowsTheWorstValueBesideItsBound(t *testing.T) {
	h := smallHistory()
	for _, v := range []float64{3, 9, 1} {
		h.Events = append(h.Events, history.Event{At: second, Kind: check.KindMeasured, Name: "step",
			Data: map[string]any{"retries": v, "peers": v}})
	}
	p := reports.JudgeEvidence(sampleEvidence("x", positive("c", "", check.Measured{Names: []string{"step"},
		Bounds: []check.Bound{check.AtMost("retries", 5), check.AtLeast("peers", 2)}})), h)
	wantInOrder(t, map[string]string{"terminal": reports.OnTerminal([]reports.Proof{p}, 80, false)},
		"retries 9 (at most 5)", "peers 1 (at least 2)", `"retries" is 9, and must be at most 5`)
}

func TestTerminalFitsItsWidth(t *testing.T) {
	long := strings.Repeat("long", 40) + strings.Repeat(" 注文\x1b[2J", 40)
	ev := sampleEvidence(long, append(goodClaims(), audit("app-"+long), needsMark("open"), tooSlow())...)
	ev.NotExamined, ev.Command = []string{long}, "chaos run"+strings.Repeat(" --flag value", 20)
	p := reports.JudgeEvidence(ev, shopHistory())
	for _, columns := range []int{60, 80, 120} {
		for line := range strings.SplitSeq(reports.OnTerminal([]reports.Proof{p}, columns, false), "\n") {
			if text.Width(line) > columns || strings.Contains(line, "\x1b") {
				t.Errorf("%d columns: %q", columns, line)
			}
		}
	}
}

func TestFloodOfTrafficKeepsThePageSmall(t *testing.T) {
	h := shopHistory()
	kinds := []history.TrafficKind{history.AppPublish, history.AppLog, history.AppConnect, history.AppDisconnect}
	for i := range 200_000 {
		h.Traffic = append(h.Traffic, &history.Traffic{At: int64(i) * 4e5, Instance: "shop-1", Kind: kinds[i%4],
			Text: fmt.Sprint("line ", i)})
	}
	page := drawn(t, reports.JudgeEvidence(sampleEvidence("shop", audit("app-claim")), h), h)
	if len(page) > 1<<20 || strings.Count(page, "<title>order 7: timeout") != 2 {
		t.Errorf("the page has %d bytes, or a lane has lost its error", len(page))
	}
}
