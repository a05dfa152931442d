package conduct

import (
	"fmt"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file pairs each consumer delivery with the application's response, and checks that handlers
// respond within the consumer's ack wait.
//
// The input is the traffic that a proxy recorded between NATS and the instances (replicas) of the user's
// application, while faults were injected. Faults slow every handler down, so the hard part is not to blame the
// application for an unstable period: a fault and a fixed time after it. Times are in nanoseconds.
//
// A response is anything that the application sends to a delivery's ack subject. The answer is the final response: an
// ack, a nak or a term, but not an in-progress ack.

// defaultAckWait is nats-server's default ack_wait.
const defaultAckWait = 30 * second

// A delivery is one delivery of a message by a consumer, with the application's response.
type delivery struct {
	*traffic
	answer         *traffic  // its ack, nak or term, or nil; answer.Fault names a fault that dropped it
	longestSilence span      // the longest wait for the next response, including in-progress acks
	lastActiveAt   int64     // the time of the last response, or else of the arrival
	prev           *delivery // the previous delivery of the same message, or nil
	redelivery     *delivery // the next delivery of the same message, or nil
}

func (d *delivery) String() string { return fmt.Sprintf("%s #%d", d.Stream, d.Seq) }

func (d *delivery) answeredWith(kind string) bool { return d.answer != nil && d.answer.Text == kind }

// settled reports whether the application sent an ack or a term that no fault dropped.
func (d *delivery) settled() bool {
	return (d.answeredWith(history.SaidAck) || d.answeredWith(history.SaidTerm)) && d.answer.Fault == ""
}

func (d *delivery) silenceLength() int64 { return d.longestSilence.To - d.longestSilence.From }

// heldSpan returns when the application may have been working on the delivery. Without an answer, the work
// is assumed to end defaultAckWait after the last activity.
func (d *delivery) heldSpan() span {
	if d.answer == nil {
		return between(d.At, d.lastActiveAt+defaultAckWait)
	}
	return between(d.At, d.answer.At)
}

// findDeliveries builds r.deliveries. Deliveries of one sequence are linked only if their digests
// match, because a recreated stream reuses sequences.
func (r *Run) findDeliveries() {
	type message struct {
		consumer
		seq uint64
	}
	latest := map[message]*delivery{}
	for _, x := range r.records(history.AppDeliver, history.AppAck) {
		m := message{consumerOf(x), x.Seq}
		switch d := latest[m]; {
		case x.Consumer == "": // core NATS has no acks
		case x.Kind == history.AppAck:
			d.noteResponse(x)
		default:
			latest[m] = &delivery{traffic: x, lastActiveAt: x.At}
			r.deliveries = append(r.deliveries, latest[m])
			if d != nil && d.Digest == x.Digest {
				d.redelivery = latest[m]
				d.redelivery.prev = d
			}
		}
	}
	r.acksInFaults = map[*traffic]*traffic{}
	for _, d := range r.deliveries {
		if d.answer != nil && r.faults.Contain(d.answer.At) {
			r.acksInFaults[d.traffic] = d.answer
		}
	}
}

// noteResponse attaches the response x to the unanswered delivery with the same delivery count, which
// is d or an earlier delivery. d may be nil.
func (d *delivery) noteResponse(x *traffic) {
	for d != nil && (d.Count != x.Count || d.answer != nil) {
		d = d.prev
	}
	if d == nil {
		return
	}
	if x.At-d.lastActiveAt > d.silenceLength() {
		d.longestSilence = between(d.lastActiveAt, x.At)
	}
	d.lastActiveAt = x.At
	if x.Text != history.SaidProgress {
		d.answer = x
	}
}

// ackWait is 0 for a consumer without acks, and for one whose configuration is unknown.
func (r *Run) ackWait(c consumer) int64 {
	if state := r.consumers[c]; state != nil {
		return state.AckWait
	}
	return 0
}

// AckWait finds handlers that take longer than their consumer's ack wait. A slow delivery is a failure if the message
// was redelivered before its ack, and otherwise a warning.
//
// Faults delay all work, so there are two exceptions, unless nearly all of the consumer's deliveries are slow:
//
//   - A delivery that overlaps a slow or failed publish of its instance is ignored.
//   - A delivery that overlaps an unstable period is a warning if it is too slow even without that time, and is
//     otherwise ignored.
func (r *Run) AckWait() (rep Report) {
	redelivered := rep.newFailure("ack-wait-exceeded",
		"{message|messages} {was|were} redelivered because processing took longer than AckWait", fixAckWait)
	late := rep.newWarning("ack-late", "{message|messages} {was|were} acknowledged after AckWait had passed", fixAckWait)
	type ackCounts struct {
		acked int
		slow  []*delivery // acked after a silence longer than the ack wait
	}
	var byConsumer orderedMap[consumer, ackCounts]
	for _, d := range r.deliveries {
		if wait := r.ackWait(consumerOf(d.traffic)); wait > 0 && d.answeredWith(history.SaidAck) {
			rep.Examined++
			c := byConsumer.getOrCreate(consumerOf(d.traffic))
			c.acked++
			if d.silenceLength() > wait {
				c.slow = append(c.slow, d)
			}
		}
	}
	publishWaits := r.publishWaits()
	for name, c := range byConsumer.all {
		alwaysSlow := len(c.slow) > 1 && nearlyAll(len(c.slow), c.acked) // too regular for faults to explain
		wait := r.ackWait(name)
		for _, d := range c.slow {
			text := fmt.Sprintf("%s held %s for %s without an ack or an in-progress ack; the AckWait of %s is %s.", d.Instance,
				d, seconds(d.silenceLength()), name, seconds(wait))
			switch {
			case !alwaysSlow && publishWaits[d.Instance].Overlap(d.longestSilence): // the handler may have been waiting for NATS
			case !alwaysSlow && r.unstablePeriods.Overlap(d.longestSilence):
				if r.unstablePeriods.UncoveredTime(d.longestSilence.From, d.longestSilence.To) > wait {
					late.addAt(placeOf(d.answer), "%s", text)
				}
			case d.redelivery != nil && d.redelivery.At < d.answer.At:
				redelivered.addAt(placeOf(d.redelivery.traffic), "%s It was redelivered to %s at %s.", text, d.redelivery.Instance,
					seconds(d.redelivery.At))
			default:
				late.addAt(placeOf(d.answer), "%s", text)
			}
		}
	}
	rep.Summary = fmt.Sprintf("%s acknowledged. Slow processing caused no redelivery, except around faults.",
		text.Count(rep.Examined, "{delivery was|deliveries were}"))
	return rep
}

// publishWaits returns when each instance was waiting for a slow or failed publish. Unstable periods do not cover all
// such waits, because a cluster may be slow long after a fault.
func (r *Run) publishWaits() spansByInstance {
	times := spansByInstance{}
	streamOf := r.streamFinder()
	for _, x := range r.records(history.AppPublish) {
		answered := confirmed(x) || x.Conditional && x.Stream != "" // a refusal is a normal answer to a conditional publish
		slow := x.Done-x.At > semantics.AppKeptWaiting
		wantsAck := x.Reply
		if wantsAck && (!answered || slow) && streamOf(x) != "" {
			times.add(x.Instance, between(x.At, max(x.At, x.Done)))
		}
	}
	return times.merged()
}

// nearlyAll reports whether some is at least 90% of all.
func nearlyAll(some, all int) bool { return 10*some >= 9*all }

// DueRedeliveries counts the messages whose response a fault dropped, and whose redelivery was still due
// when the history ended. How the application handles them is not known yet.
func (r *Run) DueRedeliveries() (due int) {
	for _, d := range r.deliveries {
		responseDropped := d.answer != nil && d.answer.Fault != ""
		if d.redelivery != nil || !responseDropped {
			continue
		}
		ackWait := max(r.ackWait(consumerOf(d.traffic)), defaultAckWait)
		// AppAftermath allows for the elections and reconnects that follow the fault.
		if r.end < d.At+ackWait+semantics.AppAftermath {
			due++
		}
	}
	return due
}
