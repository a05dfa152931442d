package check_test

import (
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestUnacknowledgedMessageMustComeAgain(t *testing.T) {
	t.Parallel()
	unanswered := history.Delivery{Client: "c", Kind: "pull", Target: "Q", Key: "q", Value: "m", Seq: 1, Count: 1,
		At: sec, Ack: history.Failed}
	with := func(change func(d *history.Delivery)) history.Delivery {
		d := unanswered
		change(&d)
		return d
	}
	again := with(func(d *history.Delivery) { d.Count, d.At, d.Ack = 2, 6*sec, history.Unknown })
	nak := with(func(d *history.Delivery) { d.Said, d.Ack, d.Acked = "nak", history.OK, sec+ms })
	recent := with(func(d *history.Delivery) { d.At = drainAt - sec })
	last := with(func(d *history.Delivery) { d.Count = 3 })
	consumer, queue := check.Consumers{Target: "Q", Complete: true}, check.WorkQueue{Target: "Q", MinHandled: -1}
	limited := check.WorkQueue{Target: "Q", MinHandled: -1, MaxDeliver: 3}
	for name, c := range map[string]struct {
		claim      check.Checker
		deliveries []history.Delivery
		fails      bool
	}{
		"never again":           {consumer, []history.Delivery{unanswered}, true},
		"never after a nak":     {consumer, []history.Delivery{nak}, true},
		"again":                 {consumer, []history.Delivery{unanswered, again}, false},
		"a job, never again":    {queue, []history.Delivery{unanswered}, true},
		"a job, again":          {queue, []history.Delivery{unanswered, again}, false},
		"a job that is not due": {queue, []history.Delivery{recent}, false},
		"attempts are left":     {limited, []history.Delivery{unanswered}, true},
		"no attempt is left":    {limited, []history.Delivery{last}, false},
	} {
		items := []history.Item{{Target: "Q", Seq: 1, Key: "q", Value: "m"}}
		h := history.History{Items: items, Drains: []history.Drain{drainOf("Q", items)}, Deliveries: c.deliveries,
			Ops: []history.Op{{ID: 1, Client: "p", Kind: history.Publish, Target: "Q", Key: "q", Value: "m", Invoke: 1,
				Complete: 2, Outcome: history.OK, Seq: 1}}}
		r := check.Judge(c.claim, &h)
		if (r.Verdict == check.Fail) != c.fails || c.fails && r.Code != check.CodeNotRedelivered {
			t.Errorf("%s: got %+v, want a failure: %t", name, r, c.fails)
		}
	}
}

func TestAnEditPostponesTheRedeliveriesOfItsConsumerOnly(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ consumer, after, code string }{
		"a long ack wait":      {"mail", `{"ack_wait": 3600000000000}`, ""},
		"a long backoff":       {"mail", `{"backoff": [1, 3600000000000]}`, ""},
		"a long pause":         {"mail", `{"ack_wait": 1, "pause_until": "2026-01-02T00:00:00Z"}`, ""},
		"a short ack wait":     {"mail", `{"ack_wait": 1}`, check.CodeNotRedelivered},
		"a pause that is over": {"mail", `{"ack_wait": 1, "pause_until": "2026-01-01T00:00:02Z"}`, check.CodeNotRedelivered},
		"another consumer":     {"audit", `{"ack_wait": 3600000000000}`, check.CodeNotRedelivered},
	} {
		edit := history.Change{Kind: history.ChangeEdited, Stream: "Q", Consumer: c.consumer, After: c.after}
		items := []history.Item{{Target: "Q", Seq: 1, Key: "q", Value: "m"}}
		h := history.History{Start: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), Events: []history.Event{edit.Event()},
			Items: items, Drains: []history.Drain{drainOf("Q", items)},
			Deliveries: []history.Delivery{{Client: "c", Kind: "pull", Target: "Q", Consumer: "mail", Key: "q", Value: "m",
				Seq: 1, Count: 1, At: sec, Ack: history.Failed}},
			Ops: []history.Op{{ID: 1, Client: "p", Kind: history.Publish, Target: "Q", Key: "q", Value: "m", Invoke: 1,
				Complete: 2, Outcome: history.OK, Seq: 1}}}
		r := check.Judge(check.WorkQueue{Target: "Q", MinHandled: -1, Consumers: []string{"mail", "audit"}}, &h)
		if r.Code != c.code {
			t.Errorf("%s: got %+v, want the code %q", name, r, c.code)
		}
	}
}

func TestCoreMessagesArriveOnceAndInOrder(t *testing.T) {
	t.Parallel()
	reversed := func(ds []history.Delivery) []history.Delivery {
		slices.Reverse(ds)
		return ds
	}
	moved := history.Delivery{Client: "s1", Kind: "core", Target: "chat", Value: "chat-9500000000", At: backAt + ms}
	for name, c := range map[string]struct {
		change func(ds []history.Delivery) []history.Delivery
		code   string
	}{
		"five times, in reverse": {func(ds []history.Delivery) []history.Delivery {
			return slices.Repeat(reversed(ds), 5)
		}, check.CodeTooOften},
		"in reverse":               {reversed, check.CodeOutOfOrder},
		"again from the next node": {func(ds []history.Delivery) []history.Delivery { return append(ds, moved) }, ""},
	} {
		w := newWorld(1, 3, 3, 100*ms, 0)
		w.h.Deliveries = c.change(w.h.Deliveries)
		claim := check.CoreDelivered{Window: check.Window{From: "steady", To: "end"}, Target: "chat"}
		if r := check.Judge(claim, &w.h); r.Code != c.code {
			t.Errorf("%s: got %+v, want the code %q", name, r, c.code)
		}
	}
}
