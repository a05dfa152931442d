package check

import (
	"fmt"
	"iter"
	"math/rand/v2"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// repeated judges publishers that publish an acked job again: its stream must still know the id,
// also when a worker has done the job, and when another node leads. It counts them.
func (q *queue) repeated(c WorkQueue, h *history.History) (repeats int) {
	for first, op := range q.repeats(c, h) {
		repeats++
		switch {
		case !op.Dup:
			q.accepted.add(atOps(first, op), "%q was acked at sequence %d, and %.3f s later again, as a new job, at %d",
				op.Value, first.Seq, seconds(op.Complete-first.Complete), op.Seq)
		case op.Seq != first.Seq:
			q.sequence.add(atOps(first, op), "%q was acked at sequence %d, and refused as a duplicate of %d", op.Value,
				first.Seq, op.Seq)
		}
	}
	return repeats
}

// repeats lists the publishes that repeat an acked job within the deduplication window, after the
// job's first ack. A node that starts, or catches up, does not learn the ids of jobs that were done
// (nats-server#3272). So no node may have returned since the job was published.
func (q *queue) repeats(c WorkQueue, h *history.History) iter.Seq2[*history.Op, *history.Op] {
	var returned []Span
	if !c.AfterRestarts && len(q.order) > 0 {
		returned = returns(h, q.order[0].op.Invoke)
	}
	return func(yield func(first, op *history.Op) bool) {
		for op := range operations(h, c.Target, history.Publish) {
			first := q.jobs[op.Value].op
			if first.Outcome != history.OK || op.Outcome != history.OK || op.Invoke <= first.Complete ||
				op.Complete-first.Invoke >= dedupWindow || anyWithin(returned, first.Invoke, op.Complete) {
				continue
			}
			if !yield(first, op) {
				return
			}
		}
	}
}

// returns lists when nodes started, or were healed and caught up, after the first job was published.
func returns(h *history.History, first int64) []Span {
	var spans []Span
	for _, f := range history.Faults(h) {
		if f.Healing > first {
			spans = append(spans, Span{f.Healing, f.Until() + semantics.MissedJobs})
		}
	}
	for i := range h.Events {
		if e := &h.Events[i]; e.Kind == "node" && e.Name == "started" && e.At > first {
			spans = append(spans, Span{e.At, e.At + semantics.MissedJobs})
		}
	}
	return spans
}

func anyWithin(spans []Span, from, to int64) bool {
	for _, s := range spans {
		if s.From <= to && s.To >= from {
			return true
		}
	}
	return false
}

// acceptAgain makes a stream take a repeated job for a new one.
func (c WorkQueue) acceptAgain(h *history.History, rng *rand.Rand) string {
	judged := map[int64]bool{}
	for _, op := range c.queue(h).repeats(c, h) {
		judged[op.ID] = true
	}
	return change(rng, &h.Ops, func(op *history.Op) bool { return judged[op.ID] }, func(op *history.Op) string {
		op.Dup, op.Seq = false, op.Seq+1<<40
		return fmt.Sprintf("made the stream accept job %q again, at sequence %d", op.Value, op.Seq)
	})
}
