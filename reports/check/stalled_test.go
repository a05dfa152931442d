package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestStallsExplainOnlyDelays(t *testing.T) {
	const s = int64(1e9)
	type spans = [][2]int64
	// writes has an ack every second for 30 s, and timeouts within the outages.
	writes := func(outages ...[2]int64) (h history.History) {
		for i := int64(1); i <= 30; i++ {
			op := history.Op{ID: i, Client: "c", Kind: history.Publish, Invoke: i*s - 1, Complete: i * s, Outcome: history.OK}
			for _, o := range outages {
				if i > o[0] && i < o[1] {
					op.Outcome = history.Unknown
				}
			}
			h.Ops = append(h.Ops, op)
		}
		return h
	}
	event := func(e history.Event) history.History {
		e.At = 30 * s
		return history.History{Events: []history.Event{e}}
	}
	failover, twice := writes([2]int64{5, 10}), writes([2]int64{5, 10}, [2]int64{20, 24})
	forEver := writes([2]int64{24, 99})
	slowAck := history.History{Ops: []history.Op{{ID: 1, Kind: history.Publish, Invoke: s, Complete: 9 * s,
		Outcome: history.OK}}}
	polls := func(code int) history.History {
		return history.History{Health: []history.Health{{Node: "n1", Probe: "live", At: 29 * s, Took: s, Code: code}}}
	}
	live := check.HealthCheck{Probe: "live", Nodes: []string{"n1"}, Want: check.WantAlways200}
	gap, steps := check.Availability{MaxGapSeconds: 2}, check.Preconditions{MinOps: -1, Marks: []string{"done"}}
	timedOut := event(history.Event{Kind: "note", Data: map[string]any{history.DataTimedOut: 20e9}})
	differed := func(lastOfN2 uint64) history.History {
		h := event(history.ConvergedEvent("end", history.Convergence{Seconds: 20, Current: true}))
		h.Replicas = []history.Replica{{Node: "n1", Source: "jsz", Last: 9}, {Node: "n2", Source: "jsz", Last: lastOfN2}}
		return h
	}
	failed := func(waits ...[2]int64) history.History {
		return event(history.Event{Kind: check.KindMeasured, Name: "tests",
			Data: map[string]any{check.FigureFailed: true, check.FigureWaits: waits, "lost": 1}})
	}
	none := func(figure string) check.Measured {
		return check.Measured{Names: []string{"tests"}, Bounds: []check.Bound{check.Exactly(figure, 0)}}
	}
	succeeds, early, late := none(check.FigureFailed), [2]int64{0, 10 * s}, [2]int64{20 * s, 30 * s}
	always := spans{{0, 30 * s}}
	for _, c := range []struct {
		name    string
		checker check.Checker
		h       history.History
		stalls  spans
		want    string
	}{
		{"as long as the overrun", gap, failover, spans{{6 * s, 9 * s}}, check.CodeStalled},
		{"shorter than the overrun", gap, failover, spans{{6 * s, 8 * s}}, check.CodeGapTooLong},
		{"at another time", gap, failover, spans{{10 * s, 30 * s}}, check.CodeGapTooLong},
		{"in one of two gaps", gap, twice, spans{{5 * s, 10 * s}}, check.CodeGapTooLong},
		{"an endless gap", check.Availability{MaxGapSeconds: 5}, forEver, spans{{25 * s, 27 * s}}, check.CodeGapTooLong},
		{"a client's gap", check.ClientGaps{MaxGapSeconds: 2}, failover, always, check.CodeStalled},
		{"stranded, briefly stalled", check.ClientGaps{}, forEver, spans{{25 * s, 27 * s}}, check.CodeStranded},
		{"stranded", check.ClientGaps{}, forEver, always, check.CodeStalled},
		{"a late and wrong ack", check.NoAck{MaxSilenceSeconds: 1}, slowAck, always, check.CodeAckedNoQuorum},
		{"not converged", check.Converged{}, event(history.ConvergedEvent("end", history.Convergence{Seconds: 20})),
			always, check.CodeStalled},
		{"diverged", check.Converged{}, differed(8), always, check.CodeNotConverged},
		{"only lagged", check.Converged{}, differed(9), always, check.CodeStalled},
		{"few polls", live, polls(200), always, check.CodeStalled},
		{"few polls, briefly stalled", live, polls(200), spans{{0, s}}, check.CodeTooFewSamples},
		{"an unanswered poll", live, polls(0), spans{{29 * s, 30 * s}}, check.CodeStalled},
		{"a refused poll", live, polls(503), always, check.CodeRefused},
		{"few operations", check.Preconditions{MinOps: 40}, failover, spans{{0, 8 * s}}, check.CodeStalled},
		{"far too few operations", check.Preconditions{MinOps: 90}, failover, spans{{0, 8 * s}}, check.CodeTooFewOps},
		{"a step timed out", steps, timedOut, spans{{24 * s, 30 * s}}, check.CodeStalled},
		{"before that step", steps, timedOut, spans{{0, 22 * s}}, check.CodeNoMark},
		{"a step failed", steps, event(history.Event{Kind: "note"}), always, check.CodeNoMark},
		{"half of a failed wait", succeeds, failed(early), spans{{0, 5 * s}}, check.CodeStalled},
		{"less of it", succeeds, failed(early), spans{{6 * s, 30 * s}}, check.CodeOutOfBounds},
		{"one of two failed waits", succeeds, failed(early, late), spans{{0, 20 * s}}, check.CodeOutOfBounds},
		{"a failure without a wait", succeeds, failed(), always, check.CodeOutOfBounds},
		{"another figure", none("lost"), failed(early), always, check.CodeOutOfBounds},
		{"a pass", gap, writes(), always, ""},
	} {
		c.h.Events = append(c.h.Events, history.Stalls{CPU: c.stalls, Disk: c.stalls}.Events()...)
		r := check.Judge(c.checker, &c.h)
		if r.Code != c.want || c.want == check.CodeStalled && r.Verdict != check.Inconclusive {
			t.Errorf("%s: %s (%s), want %q: %s", c.name, r.Verdict, r.Code, c.want, r.Reason)
		}
	}
}
