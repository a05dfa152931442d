package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// scheduled has the schedules a and b, due at 5 s, in T. T and its copy C are read back at the time end.
func scheduled(end int64, inT, inC []history.Item, deliveries ...history.Delivery) history.History {
	h := history.History{Deliveries: deliveries}
	for i, id := range []string{"a", "b"} {
		h.Ops = append(h.Ops, history.Op{ID: int64(i + 1), Kind: history.Schedule, Target: "T", Key: "due." + id, Value: id,
			Due: 5 * sec, Invoke: sec, Complete: sec + ms, Outcome: history.OK, Seq: uint64(i + 1)})
	}
	for i, items := range [][]history.Item{inT, inC} {
		target := check.SchedulesIn([]string{"T", "C"}[i])
		for k, it := range items {
			it.Target, it.Seq = target, uint64(k+1)
			h.Items = append(h.Items, it)
		}
		h.Drains = append(h.Drains, history.Drain{Target: target, At: end, Complete: true, Items: len(items)})
	}
	return h
}

func fired(id string, at int64) history.Item {
	return history.Item{Key: "due." + id, Value: id, Fired: at}
}

func (example) Schedules() (check.Checker, history.History) {
	a, b := fired("a", 5*sec), fired("b", 6*sec)
	return check.Schedules{Target: "T", Copies: []string{"C"}}, scheduled(9*sec, []history.Item{b}, []history.Item{a, b})
}

func TestSchedules(t *testing.T) {
	t.Parallel()
	type items = []history.Item
	c := check.Schedules{Target: "T", Copies: []string{"C"}}
	a, b, waiting := fired("a", 5*sec), fired("b", 6*sec), history.Item{Key: "timer.b", Value: "b"}
	taken := func(key string, seq uint64, at int64) history.Delivery {
		return history.Delivery{Kind: "pull", Target: "T", Key: key, Value: "b", Seq: seq, At: at}
	}
	answered := func(outcome history.Outcome, inT items) history.History {
		h := scheduled(9*sec, inT, nil)
		h.Ops[1].Outcome = outcome
		return h
	}
	runTable(t, []tableCase{
		{"in the stream", c, scheduled(9*sec, items{a, b}, nil), pass},
		{"moved to a copy", c, scheduled(9*sec, nil, items{a, b}), pass},
		{"taken by a consumer, twice", c, scheduled(9*sec, items{a}, nil, taken("due.b", 4, 6*sec),
			taken("due.b", 4, 7*sec)), pass},
		{"cancelled by a consumer", c, scheduled(9*sec, items{a}, nil, taken("timer.b", 2, 2*sec)), pass},
		{"not overdue", c, scheduled(9*sec, items{waiting, a}, nil), pass},
		{"without an ack, and gone", c, answered(history.Unknown, items{a}), pass},
		{"gone where that may be", check.Schedules{Target: "T", MayVanish: true}, scheduled(9*sec, items{a}, nil), pass},

		{"gone", c, scheduled(9*sec, items{a}, nil), fail(check.CodeNeverFired)},
		{"only the schedule was copied", c, scheduled(9*sec, items{a}, items{waiting}), fail(check.CodeNeverFired)},
		{"overdue", c, scheduled(40*sec, items{waiting, a}, nil), fail(check.CodeNeverFired)},
		{"twice", c, scheduled(9*sec, nil, items{a, b, b}), fail(check.CodeFiredTwice)},
		{"twice to a consumer", c, scheduled(9*sec, items{a}, nil, taken("due.b", 4, 6*sec), taken("due.b", 5, 7*sec)),
			fail(check.CodeFiredTwice)},
		{"early", c, scheduled(9*sec, items{a, fired("b", 4*sec)}, nil), fail(check.CodeFiredEarly)},
		{"early to a consumer", c, scheduled(9*sec, items{a}, nil, taken("due.b", 4, 4*sec)), fail(check.CodeFiredEarly)},
		{"to another subject", c, scheduled(9*sec, items{a, {Key: "due.x", Value: "b", Fired: 6 * sec}}, nil),
			fail(check.CodeWrongSubject)},
		{"although it failed", c, answered(history.Failed, items{a, b}), fail(check.CodeFailedPresent)},

		{"none was seen", check.Schedules{Target: "T", MayVanish: true}, scheduled(9*sec, nil, nil),
			open(check.CodeTooFewAcked)},
		{"a copy was not read", check.Schedules{Target: "T", Copies: []string{"D"}}, scheduled(9*sec, items{a, b}, nil),
			open(check.CodeNoDrain)},
	})
}
