package refusal_test

import (
	"testing"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/refusal"
)

func TestExpected(t *testing.T) {
	rivals := []history.Op{
		{Kind: history.Put, Key: "won", Invoke: 5, Complete: 15, Outcome: history.OK},
		{Kind: history.Put, Key: "won", Invoke: 6, Complete: 7, Outcome: history.OK},
		{Kind: history.Put, Key: "stuck", Invoke: 1, Complete: 2, Seq: 3, Outcome: history.OK},
		{Kind: history.Put, Key: "stuck", Invoke: 5, Complete: 25, Err: "timeout"},
		{Kind: history.Get, Key: "stuck", Invoke: 5, Complete: 25, Outcome: history.OK},
		{Kind: history.Put, Key: "stuck", Invoke: 30, Complete: 31, Seq: 4, Outcome: history.OK},
		{Kind: history.Append, Key: "a", Invoke: 1, Complete: 2, Seq: 4, Outcome: history.OK},
	}
	for _, c := range []struct {
		kind     history.Kind
		key, err string
		outcome  history.Outcome
		want     bool
	}{
		{history.Update, "k", "conflict", history.Failed, true},
		{history.Create, "k", "conflict", history.Failed, true},
		{history.Admin, "k", "not_found", history.Failed, true},
		{history.Update, "won", "nats:10164", history.Unknown, true},
		{history.Append, "b", "nats:10071", history.Unknown, true},
		{history.Update, "stuck", "nats:10164", history.Unknown, false},
		{history.Update, "stuck", "nats:10071", history.Unknown, false},
		{history.Put, "won", "conflict", history.Failed, false},
		{history.Put, "won", "not_found", history.Failed, false},
		{history.Update, "won", "timeout", history.Unknown, false},
		{history.Update, "won", "no-responders", history.Failed, false},
		{history.Admin, "k", "unavailable", history.Failed, false},
	} {
		op := history.Op{Kind: c.kind, Key: c.key, Err: c.err, Outcome: c.outcome, Prev: 3, Invoke: 10, Complete: 20}
		if got := refusal.Expected(append([]history.Op{op}, rivals...))[0]; got != c.want {
			t.Errorf("%s of %s with %s: expected is %v, want %v", c.kind, c.key, c.err, got, c.want)
		}
	}
}
