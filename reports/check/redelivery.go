package check

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

func notRedelivered(target string) *violation {
	return newViolation(CodeNotRedelivered, promiseBackOff,
		"{message|messages} of %s {was|were} certainly not acknowledged, and {was|were} never delivered again", target)
}

// abandon counts a message whose last delivery was d.
func abandon(v *violation, d *history.Delivery, end int64) {
	v.add(atTime(d.At), "%q (sequence %d) came to %s, which did not acknowledge it, and never again in %.3f s%s",
		d.Value, d.Seq, d.Client, seconds(end-d.At), toConsumer(d.Consumer))
}

// unacknowledged returns the last delivery of each message that the target still holds, and of which
// its durable consumer cannot have taken an ack.
func unacknowledged(h *history.History, target string, rb readback) []*history.Delivery {
	last, taken := map[consumerMessage]*history.Delivery{}, map[consumerMessage]bool{}
	var all []*history.Delivery
	for i := range h.Deliveries {
		d := &h.Deliveries[i]
		if d.Target != target || d.Kind != kindPull {
			continue
		}
		m := messageOf(d)
		taken[m] = taken[m] || d.Said != saidNak && d.Ack != history.Failed
		if was := last[m]; was == nil || d.At >= was.At {
			last[m] = d
		}
		all = append(all, d)
	}
	held := map[uint64]string{}
	for _, it := range rb.items {
		held[it.Seq] = it.Value
	}
	return slices.DeleteFunc(all, func(d *history.Delivery) bool {
		return taken[messageOf(d)] || last[messageOf(d)] != d || held[d.Seq] != d.Value
	})
}

// abandoned finds jobs that got no answer and did not come again. A delivery that is lost on its way
// counts towards MaxDeliver, so each later fault excuses one attempt, and a pull that expires one more.
func (c WorkQueue) abandoned(h *history.History, rb readback) *violation {
	v, faults, changes := notRedelivered(c.Target), history.Faults(h), history.Changes(h)
	for _, d := range unacknowledged(h, c.Target, rb) {
		grace, resumed := pacing(h, changes, d)
		attempts, due := int(d.Count)+1, max(d.At, resumed)+grace
		for _, f := range faults {
			if f.Until() > d.At {
				attempts, due = attempts+1, max(due, f.Until()+grace)
			}
		}
		if d.Said != saidNak && due <= rb.drain.At && (c.MaxDeliver == 0 || attempts < c.MaxDeliver) {
			abandon(v, d, rb.drain.At)
		}
	}
	return v
}

// pacing returns how long the consumer of a job has to deliver it again, and when its last pause ended,
// after the edits of operators.
func pacing(h *history.History, changes []history.Change, d *history.Delivery) (grace, resumed int64) {
	grace = semantics.JobRedelivery
	for _, c := range changes {
		var after struct {
			semantics.ConsumerConfig
			PauseUntil time.Time `json:"pause_until"`
		}
		// The deliveries of a stream's only consumer do not name it.
		own := c.Stream == d.Target && c.Consumer != "" && (d.Consumer == "" || d.Consumer == c.Consumer)
		if own && json.Unmarshal([]byte(c.After), &after) == nil {
			_, wait := after.AckWaitRange()
			grace, resumed = max(grace, 2*wait), int64(after.PauseUntil.Sub(h.Start))
		}
	}
	return grace, resumed
}

// neverRedeliver lets every ack of one message fail.
func (c Consumers) neverRedeliver(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Deliveries, func(d *history.Delivery) bool { return c.covers(d, kindPull) })
	if i < 0 {
		return ""
	}
	m := messageOf(&h.Deliveries[i])
	changeAll(&h.Deliveries, func(d *history.Delivery) bool { return c.covers(d, kindPull) && messageOf(d) == m },
		func(d *history.Delivery) { d.Ack, d.Acked = history.Failed, 0 })
	return fmt.Sprintf("let every ack of sequence %d fail", m.seq)
}
