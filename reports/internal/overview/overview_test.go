package overview_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/overview"
)

const ms = int64(1e6)

// run takes 40 s. A kill stops the orders for 0.1 s, and a freeze for 1.5 s. A stop and a crash do
// not harm them. Their client rests from 15 s to 18 s. A busier stream never fails.
func run() *history.History {
	h := &history.History{}
	for at := int64(10); at < 40_000; at += 10 {
		op := history.Op{Client: "other", Kind: history.Publish, Target: "BUSY", Invoke: (at - 1) * ms, Complete: at * ms,
			Outcome: history.OK}
		h.Ops = append(h.Ops, op)
		op.Client, op.Target = "pub", "ORDERS"
		if at > 10_000 && at < 10_100 || at > 20_000 && at < 21_500 {
			op.Outcome, op.Err = history.Failed, "no-responders"
		}
		if at < 15_000 || at > 18_000 {
			h.Ops = append(h.Ops, op)
		}
	}
	fault := func(kind, node string, traits history.FaultTraits, at int64) {
		for i, stage := range []history.Stage{history.StageDecided, history.StageInForce, history.StageHealing} {
			e := history.Event{At: (at + int64(i)*1000) * ms, Name: "on " + node, Stage: stage, Nodes: []string{node}}
			h.Events = append(h.Events, e.OfFault(kind, traits))
		}
	}
	fault("kill", "n1", history.FaultKills, 10_000)
	fault("pause", "n2", 0, 20_000)
	for _, at := range []int64{14_000, 16_000} {
		e := history.ConvergedEvent("again", history.Convergence{OK: true, Seconds: 2})
		e.At = at * ms
		h.Events = append(h.Events, e)
	}
	h.Events = append(h.Events, history.Exit{Node: "n1", At: 10_001 * ms, Killed: true}.Event(),
		history.Exit{Node: "n3", At: 30_000 * ms, Stops: 1}.Event(),
		history.Event{At: 31_000 * ms, Kind: "node", Name: "started", Nodes: []string{"n1", "n3"}},
		history.Exit{Node: "n2", At: 39_000 * ms, Panicked: true}.Event(),
		history.Exit{Node: "n3", At: 40_000 * ms, Stops: 1}.Event(),
		history.Event{At: 19_000 * ms, Kind: "mark", Name: "faults"})
	return h
}

func TestFaultsGapsAndRecoveriesAreLabeled(t *testing.T) {
	o := overview.Of(run(), []check.Availability{{Targets: []string{"ORDERS"}}},
		[]check.ClientGaps{{Window: check.Window{From: "faults"}}})
	want := []string{"n1, kill: kill", "n2, freeze: freeze", "n2, kill: exit", "n3, fault: stop",
		"ORDERS writes, gap: 1.50 s", "ORDERS writes, gap: 100 ms", "ORDERS writes, pace: 10 ms",
		"ORDERS writes, pace: 10 ms", "timed clients, gap: 1.50 s (pub)", "recovery, converged: 2 s"}
	for _, width := range []float64{270, 780} {
		var got []string
		for _, lane := range o.Layout(width, 8).Lanes {
			for _, l := range lane.Labels {
				got = append(got, fmt.Sprintf("%s, %s: %s", lane.Name, l.Class, l.Text))
			}
			for _, b := range lane.Boxes {
				if pixels := b.W / 100 * width; b.Class == overview.Gap && pixels < 3 {
					t.Errorf("the gap of %s is %.1f of %v pixels wide", b.Label, pixels, width)
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("at %v pixels:\n got %q\nwant %q", width, got, want)
		}
	}
}

func TestGapWithoutAnEndSaysSo(t *testing.T) {
	h := &history.History{Ops: []history.Op{{Kind: history.Put, Invoke: ms, Complete: 501 * ms, Err: "timeout"}}}
	spans := overview.Of(h, nil, nil).Rows[0].Spans
	if len(spans) != 1 || spans[0].Class != overview.Gap || spans[0].Label != "over 500 ms" {
		t.Errorf("got %+v", spans)
	}
}
