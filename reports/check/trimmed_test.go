package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Every message has expired by the end.
func TestRemovalsDoNotReplaceEvidenceThatTheRunNeverHad(t *testing.T) {
	t.Parallel()
	trimmed := func(c check.Checker) check.Checker { return check.Trimmed{Stream: "S", Check: check.Of(c)} }
	queue := func(handled ...int) history.History {
		h := newStory(isQueue+maxAge5s).consumer("", handled...).holds().end()
		for i := range h.Deliveries {
			h.Deliveries[i].Kind = "pull"
		}
		return h
	}
	jobs := trimmed(check.WorkQueue{Target: "S", Consumers: []string{"c"}})
	// Creating a key twice is a violation unless the checker allows for expiry.
	createsTwice := bucketStory(maxAge5s).
		op(history.Op{Kind: history.Create, Key: "s.odd", Value: "m11", Seq: 11, Outcome: history.OK}, 20*sec).last(11)
	createsTwice.h.Ops[0].Kind = history.Create
	createsTwice.h.Ops[10].Target = "b"
	runTable(t, []tableCase{
		{"all jobs were handled", jobs, queue(upTo(10)...), pass},
		{"no job was handled", jobs, queue(), open(check.CodeTooFewArrived)},
		{"no watcher received anything", trimmed(check.Consumers{Target: "b", Kinds: []string{"watch"}, MinClients: 1}),
			bucketStory(maxAge5s).end(), open(check.CodeTooFewClients)},
		{"no publish was repeated", trimmed(check.Deduplication{Target: "S"}), newStory(maxAge5s).holds().end(),
			open(check.CodeTooFewTries)},
		{"too few operations", trimmed(check.KVLinearizable{Target: "b", MinOps: 100}), createsTwice.end(),
			open(check.CodeTooFewOps)},
	})
}
