// Package refusal tells the refusals that a healthy cluster gives from failures. Only the pages of
// a report use it: checkers judge every operation by its recorded outcome.
package refusal

import (
	"cmp"
	"slices"
	"sort"

	"github.com/unibus/unibus/reports/check/controlapi"
	"github.com/unibus/unibus/reports/history"
)

// Values of [history.Op.Err] with which JetStream refuses a conditional write.
const (
	wrongLastID       = "nats:10070"
	wrongLastSequence = "nats:10071"
	writeInFlight     = "nats:10164"
)

// Expected reports for each operation whether it was refused as its workload intends: clients race
// for the same keys, and ask for records that others delete.
//
// A leader without a quorum also refuses a write because another is in flight. So a refusal with an
// unknown outcome is expected only if the record has the acknowledged write that won the race.
func Expected(ops []history.Op) []bool {
	expected, won := make([]bool, len(ops)), winners(ops)
	for i := range ops {
		op := &ops[i]
		conditional := op.Kind == history.Create || op.Kind == history.Update || op.Kind == history.Append
		switch op.Err {
		case controlapi.Conflict:
			expected[i] = op.Outcome == history.Failed && (conditional || op.Kind == history.Admin)
		case controlapi.NotFound:
			expected[i] = op.Outcome == history.Failed && op.Kind == history.Admin
		case wrongLastID, wrongLastSequence:
			rival := until(won[contested(op)], op.Complete)
			expected[i] = conditional && rival.seq > op.Prev && (op.After == "" || op.After != rival.id)
		case writeInFlight:
			expected[i] = conditional && until(won[contested(op)], op.Complete).acked > op.Invoke
		}
	}
	return expected
}

// key is what clients race for: a key of a bucket, or the end of a stream.
type key struct{ target, name string }

func contested(op *history.Op) key {
	if op.Kind == history.Append {
		return key{target: op.Target}
	}
	return key{op.Target, op.Key}
}

// write is the newest acknowledged write of those that were invoked until some time.
type write struct {
	invoked int64 // that time
	acked   int64 // the last ack of any of them
	seq     uint64
	id      string
}

// winners returns the acknowledged writes of each key, in the order of their invocation.
func winners(ops []history.Op) map[key][]write {
	kinds := []history.Kind{history.Put, history.Create, history.Update, history.Delete, history.Append}
	won := map[key][]write{}
	for i := range ops {
		if op := &ops[i]; op.Outcome == history.OK && slices.Contains(kinds, op.Kind) {
			k := contested(op)
			won[k] = append(won[k], write{op.Invoke, op.Complete, op.Seq, op.Value})
		}
	}
	for _, ws := range won {
		slices.SortFunc(ws, func(a, b write) int { return cmp.Compare(a.invoked, b.invoked) })
		for i := 1; i < len(ws); i++ {
			w, before := &ws[i], ws[i-1]
			w.acked = max(w.acked, before.acked)
			if before.seq > w.seq {
				w.seq, w.id = before.seq, before.id
			}
		}
	}
	return won
}

func until(ws []write, at int64) write {
	if n := sort.Search(len(ws), func(i int) bool { return ws[i].invoked > at }); n > 0 {
		return ws[n-1]
	}
	return write{}
}
