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
	"github.com/unibus/unibus/reports/text"
)

// shopHistory adds two instances of an application, whose own audit fails after the second kill.
func shopHistory() *history.History {
	h := sample.BusyHistory(1, 5)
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
	return sample.Positive(id, "Every order has an invoice.",
		check.Measured{Names: []string{"audit"}, Bounds: []check.Bound{check.Exactly("ok", 1)}})
}

func TestFailureNamesFaultAndDeed(t *testing.T) {
	p, all := sample.Outputs(t, shopHistory(), sample.Evidence("shop", tooSlow(), audit("app-claim")))
	sample.WantInOrder(t, all, "audit failed: order 7 has no invoice")
	sample.WantNowhere(t, all, "ok is 0|wanted ok")
	delete(all, "why")
	delete(all, "matrix")
	sample.WantInOrder(t, all, "app-claim", "kill[n2] at +27.000s, 2 s earlier")
	if fix := p.Failures()[0].Fix; fix != "" {
		t.Errorf("the record shows no cause, and the advice is %q", fix)
	}
	all["table"] = render.Table([]reports.Proof{p}, render.Claims)
	sample.WantInOrder(t, all, "app-claim", "write-gap")
}

func TestWarningStandsBesideAPass(t *testing.T) {
	h := shopHistory()
	h.Traffic = append(h.Traffic, &history.Traffic{At: 80 * second, Kind: history.AppStream, Stream: "ORDERS",
		State: &history.State{Subjects: []string{"orders.*"}}})
	p, all := sample.Outputs(t, h, sample.Evidence("shop",
		sample.Positive("app-publishes", "No publish is lost.", check.Application{Aspect: check.AppPublishes})))
	if p.Status != reports.StatusPass || len(p.Warnings()) != 1 || !strings.Contains(all["junit"], `failures="0"`) {
		t.Fatalf("%s: %s", p.Status, p.Why)
	}
	delete(all, "matrix")
	sample.WantInOrder(t, all, p.Warnings()[0].Observed)
	delete(all, "why")
	sample.WantInOrder(t, all, "publish-without-ack", p.Warnings()[0].Fix)
}

func TestTableShowsTheWorstValueBesideItsBound(t *testing.T) {
	h := sample.SmallHistory()
	for _, v := range []float64{3, 9, 1} {
		h.Events = append(h.Events, history.Event{At: second, Kind: check.KindMeasured, Name: "step",
			Data: map[string]any{"retries": v, "peers": v}})
	}
	p := sample.Proof(t, sample.Evidence("x", sample.Positive("c", "", check.Measured{Names: []string{"step"},
		Bounds: []check.Bound{check.AtMost("retries", 5), check.AtLeast("peers", 2)}})), h)
	sample.WantInOrder(t, map[string]string{"terminal": render.OnTerminal([]reports.Proof{p}, 80, false)},
		"retries 9 (at most 5)", "peers 1 (at least 2)", `"retries" is 9, and must be at most 5`)
}

func TestTerminalFitsItsWidth(t *testing.T) {
	long := strings.Repeat("long", 40) + strings.Repeat(" 注文\x1b[2J", 40)
	ev := sample.Evidence(long, append(sample.GoodClaims(), audit("app-"+long), needsMark("open"), tooSlow())...)
	ev.NotExamined, ev.Command = []string{long}, "chaos run"+strings.Repeat(" --flag value", 20)
	p := sample.Proof(t, ev, shopHistory())
	for _, columns := range []int{60, 80, 120} {
		for line := range strings.SplitSeq(render.OnTerminal([]reports.Proof{p}, columns, false), "\n") {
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
	page := sample.Drawn(t, sample.Proof(t, sample.Evidence("shop", audit("app-claim")), h), h)
	if len(page) > 1<<20 || strings.Count(page, "<title>order 7: timeout") != 2 {
		t.Errorf("the page has %d bytes, or a lane has lost its error", len(page))
	}
}
