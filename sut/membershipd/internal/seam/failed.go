package seam

import (
	"reflect"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// failedJobs finds the messages that have used up max_deliver: a leader counts their redeliveries, and they are not
// pending. A search goes on where the last one ended, so an ack costs no more than the sequences that it covers.
type failedJobs struct {
	counts  map[uint64]uint64 // the server makes a new map for each term, and after a reset
	cleared uint64            // counts has no failed job up to this sequence
}

// take removes the failed jobs up to a sequence from counts, and returns them in order.
func (f *failedJobs) take(counts map[uint64]uint64, pending map[uint64]*server.Pending, floor, upTo uint64) []uint64 {
	if reflect.ValueOf(counts).UnsafePointer() != reflect.ValueOf(f.counts).UnsafePointer() {
		*f = failedJobs{counts: counts}
	}
	var failed []uint64
	check := func(seq uint64) {
		if _, counted := counts[seq]; counted && seq <= upTo && pending[seq] == nil {
			failed = append(failed, seq)
			delete(counts, seq)
		}
	}
	if upTo <= f.cleared+uint64(len(counts)) {
		for seq := f.cleared + 1; seq <= upTo; seq++ {
			check(seq)
		}
	} else {
		for seq := range counts {
			check(seq)
		}
		slices.Sort(failed)
	}
	f.cleared = min(max(f.cleared, upTo), floor) // a message above the ack floor can still fail
	return failed
}
