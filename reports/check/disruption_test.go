package check_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Disruption has a writer and a worker with a success in each of 20 seconds, and a failing client that does not count.
func (example) Disruption() (check.Checker, history.History) {
	h := history.History{Events: []history.Event{{At: 17 * sec, Kind: "mark", Name: "settled"}},
		Conns: []history.Conn{{Client: "app-worker", State: "connected"}, {Client: "other", At: sec, State: "closed"}}}
	for s := int64(1); s <= 20; s++ {
		h.Ops = append(h.Ops, history.Op{ID: s, Client: "app-writer", Kind: history.Publish, Invoke: s * sec,
			Complete: s*sec + ms, Outcome: history.OK})
		h.Deliveries = append(h.Deliveries,
			history.Delivery{Client: "app-worker", Kind: "pull", At: s * sec, Ack: history.OK})
	}
	h.Ops = append(h.Ops, history.Op{ID: 21, Client: "other", Invoke: sec})
	return check.Disruption{Clients: []string{"app-"}, Settled: check.Window{From: "settled"}, None: true}, h
}

func TestDisruption(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(h *history.History)
		code   string
		want   [3]float64 // failed calls, disconnects, longest wait
	}{
		"nothing":        {func(*history.History) {}, "", [3]float64{0, 0, 1}},
		"one slow call":  {func(h *history.History) { h.Ops[0].Complete = 5 * sec }, "", [3]float64{0, 0, 4}},
		"a writer rests": {func(h *history.History) { h.Ops = slices.Delete(h.Ops, 2, 9) }, "", [3]float64{0, 0, 1}},
		"a worker that gets nothing": {func(h *history.History) { h.Deliveries = slices.Delete(h.Deliveries, 2, 9) },
			"", [3]float64{0, 0, 8}},
		"two refusals": {func(h *history.History) { h.Ops[3].Outcome, h.Ops[4].Outcome = history.Failed, history.Unknown },
			check.CodeUnavailable, [3]float64{2, 0, 2.001}},
		"a lost ack": {func(h *history.History) { h.Deliveries[3].Ack = history.Unknown },
			check.CodeUnavailable, [3]float64{1, 0, 1}},
		"a disconnect": {func(h *history.History) { h.Conns[1].Client = "app-worker" },
			check.CodeDisconnected, [3]float64{0, 1, 1}},
		"a worker that never returns": {func(h *history.History) { h.Deliveries = h.Deliveries[:10] },
			check.CodeStranded, [3]float64{0, 0, 10.001}},
		"no end of the fault": {func(h *history.History) { h.Events = nil }, check.CodeNoMark, [3]float64{}},
	} {
		claim, h := example{}.Disruption()
		c.change(&h)
		r := check.Judge(claim, &h)
		var got [3]float64
		for i, figure := range []string{"failed_calls", "disconnects", "longest_wait_s"} {
			got[i], _ = r.Figure(figure)
		}
		if r.Code != c.code || got != c.want {
			t.Errorf("%s: %q %v, want %q %v: %s", name, r.Code, got, c.code, c.want, r.Reason)
		}
	}
}

func TestDisruptionBoundsFailedCalls(t *testing.T) {
	t.Parallel()
	_, h := example{}.Disruption()
	h.Ops[3].Outcome, h.Ops[4].Outcome = history.Failed, history.Unknown
	for most, want := range []check.Verdict{check.Pass, check.Fail, check.Pass} {
		if r := check.Judge(check.Disruption{Clients: []string{"app-"}, MaxFailed: most}, &h); r.Verdict != want {
			t.Errorf("with a bound of %d: %s: %s", most, r.Verdict, r.Reason)
		}
	}
}

func TestDisruptionOfClientsApart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(h *history.History)
		code   string
		want   [3]float64 // failed calls, longest wait, out of order
	}{
		"nothing":             {func(*history.History) {}, "", [3]float64{0, 1, 0}},
		"acks come backwards": {func(h *history.History) { slices.Reverse(h.Ops) }, "", [3]float64{0, 1, 0}},
		"two are overtaken": {func(h *history.History) { h.Ops[3].Seq, h.Ops[4].Seq = 30, 31 },
			check.CodeReordered, [3]float64{0, 1, 2}},
		"another client overtakes": {func(h *history.History) { h.Ops[18].Client, h.Ops[18].Seq = "app-second", 30 },
			"", [3]float64{0, 1, 0}},
		"a failed publish has no place": {func(h *history.History) { h.Ops[3].Outcome, h.Ops[3].Seq = history.Failed, 0 },
			check.CodeUnavailable, [3]float64{1, 1.001, 0}},
		"a wait at the bound": {func(h *history.History) { h.Deliveries = slices.Delete(h.Deliveries, 2, 6) },
			"", [3]float64{0, 5, 0}},
		"a longer wait": {func(h *history.History) { h.Deliveries = slices.Delete(h.Deliveries, 2, 7) },
			check.CodeGapTooLong, [3]float64{0, 6, 0}},
		"no end of their fault": {func(h *history.History) { h.Events = nil }, check.CodeNoMark, [3]float64{}},
	} {
		_, h := example{}.Disruption()
		for i := range h.Ops {
			h.Ops[i].Target, h.Ops[i].Seq = "LOG", uint64(i+1)
		}
		h.Ops[20].Outcome, h.Ops[20].Complete = history.OK, sec+ms
		c.change(&h)
		r := check.Judge(check.Disruption{Clients: []string{"other"}, Apart: map[string]check.Disruption{"app": {
			Clients: []string{"app-"}, Settled: check.Window{From: "settled"}, None: true, MaxWaitSeconds: 5, OrderOf: "LOG",
		}}}, &h)
		var got [3]float64
		for i, figure := range []string{"app_failed_calls", "app_longest_wait_s", "app_out_of_order"} {
			got[i], _ = r.Figure(figure)
		}
		if r.Code != c.code || got != c.want {
			t.Errorf("%s: %q %v, want %q %v: %s", name, r.Code, got, c.code, c.want, r.Reason)
		}
		if wait, _ := r.Figure("longest_wait_s"); wait != 0.001 {
			t.Errorf("%s: the other client waited %g s", name, wait)
		}
	}
}
