// Package refusal distinguishes the refusals that a healthy cluster is expected to give, such as a lost
// compare-and-set race, from real errors. It affects only how a report is displayed. Checkers use each operation's
// recorded outcome.
package refusal

import (
	"cmp"
	"slices"
	"sort"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/controlapi"
)

// Values of [history.Op.Err] with which JetStream refuses a conditional write.
const (
	wrongLastID       = "nats:10070"
	wrongLastSequence = "nats:10071"
	writeInFlight     = "nats:10164"
)

// Expected reports, for each operation, whether it was refused in a way that its workload intends. Clients
// deliberately race for the same keys, and request records that other clients delete.
//
// A leader without a quorum also refuses a write because another write is in flight, so the error code alone does
// not show that the cluster was healthy. A JetStream refusal therefore counts as expected only if the history has
// the acked write that won the race.
func Expected(ops []history.Op) []bool {
	expected := make([]bool, len(ops))
	ackedWrites := ackedWritesByKey(ops)
	for i := range ops {
		op := &ops[i]
		conditional := op.Kind == history.Create || op.Kind == history.Update || op.Kind == history.Append
		switch op.Err {
		case controlapi.Conflict: // this and the next are errors of membershipd's control API
			expected[i] = op.Outcome == history.Failed && (conditional || op.Kind == history.Admin)
		case controlapi.NotFound:
			expected[i] = op.Outcome == history.Failed && op.Kind == history.Admin
		case wrongLastID, wrongLastSequence:
			// The race was lost if an acked write, begun before the refusal, went past what op expected to be last.
			expectedSeq := op.Prev
			expectedID := op.After // "" if op expects a sequence
			rival := summaryAt(ackedWrites[contestedKey(op)], op.Complete)
			expected[i] = conditional && rival.seq > expectedSeq && (expectedID == "" || expectedID != rival.id)
		case writeInFlight:
			// An acked write must have overlapped op: invoked before op completed, and acked after op was invoked.
			expected[i] = conditional && summaryAt(ackedWrites[contestedKey(op)], op.Complete).acked > op.Invoke
		}
	}
	return expected
}

// key identifies what clients race for: a key in a bucket or, with an empty name, the end of a stream.
type key struct{ target, name string }

func contestedKey(op *history.Op) key {
	if op.Kind == history.Append {
		return key{target: op.Target}
	}
	return key{op.Target, op.Key}
}

// writeSummary summarizes the acked writes to one key that were invoked up to some time.
type writeSummary struct {
	invoked int64  // the time up to which writes are included
	acked   int64  // the latest ack of any of the writes
	seq     uint64 // the highest sequence of any of the writes
	id      string // the value of the write with that sequence, which is also its message ID
}

// ackedWritesByKey returns, for each key, one running summary per acked write, in order of invocation.
func ackedWritesByKey(ops []history.Op) map[key][]writeSummary {
	kinds := []history.Kind{history.Put, history.Create, history.Update, history.Delete, history.Append}
	ackedWrites := map[key][]writeSummary{}
	for i := range ops {
		if op := &ops[i]; op.Outcome == history.OK && slices.Contains(kinds, op.Kind) {
			k := contestedKey(op)
			ackedWrites[k] = append(ackedWrites[k], writeSummary{op.Invoke, op.Complete, op.Seq, op.Value})
		}
	}
	for _, ws := range ackedWrites {
		slices.SortFunc(ws, func(a, b writeSummary) int { return cmp.Compare(a.invoked, b.invoked) })
		for i := 1; i < len(ws); i++ {
			w, before := &ws[i], ws[i-1]
			w.acked = max(w.acked, before.acked)
			if before.seq > w.seq {
				w.seq, w.id = before.seq, before.id
			}
		}
	}
	return ackedWrites
}

// summaryAt returns the summary of the writes that were invoked at or before the given time.
func summaryAt(ws []writeSummary, at int64) writeSummary {
	if n := sort.Search(len(ws), func(i int) bool { return ws[i].invoked > at }); n > 0 {
		return ws[n-1]
	}
	return writeSummary{}
}
