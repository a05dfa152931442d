package conduct

import (
	"fmt"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// usualAckWait is the server's default.
const usualAckWait = 30 * second

// work is one delivery of a consumer, with what the application said about it.
type work struct {
	*traffic
	answer     *traffic // its ack, nak or term; nil for none
	silence    span     // the longest time until then without an in-progress
	heard      int64    // when it last said something
	prev, next *work    // other deliveries of the message
}

func (w *work) String() string { return fmt.Sprintf("%s #%d", w.Stream, w.Seq) }

func (w *work) said(word string) bool { return w.answer != nil && w.answer.Text == word }

// settled reports whether an ack or a term was passed on to the server.
func (w *work) settled() bool {
	return (w.said(history.SaidAck) || w.said(history.SaidTerm)) && w.answer.Fault == ""
}

// held is the time in which the application may have worked on it.
func (w *work) held() span {
	if w.answer == nil {
		return between(w.At, w.heard+usualAckWait)
	}
	return between(w.At, w.answer.At)
}

func (r *Run) findWork() {
	type message struct {
		consumer
		seq uint64
	}
	latest := map[message]*work{}
	for _, x := range r.of(history.AppDeliver, history.AppAck) {
		m := message{consumerOf(x), x.Seq}
		switch w := latest[m]; {
		case x.Consumer == "":
		case x.Kind == history.AppAck:
			w.hear(x)
		default:
			latest[m] = &work{traffic: x, heard: x.At}
			if r.work = append(r.work, latest[m]); w != nil && w.Digest == x.Digest {
				w.next, latest[m].prev = latest[m], w
			}
		}
	}
	r.answers = map[*traffic]*traffic{}
	for _, w := range r.work {
		if w.answer != nil && r.faults.Have(w.answer.At) {
			r.answers[w.traffic] = w.answer
		}
	}
}

// hear gives an answer to the delivery that it is for: w, or an earlier one.
func (w *work) hear(x *traffic) {
	for w != nil && (w.Count != x.Count || w.answer != nil) {
		w = w.prev
	}
	if w == nil {
		return
	}
	if x.At-w.heard > w.silence.To-w.silence.From {
		w.silence = between(w.heard, x.At)
	}
	if w.heard = x.At; x.Text != history.SaidProgress {
		w.answer = x
	}
}

// ackWait is 0 for a consumer without acks, and for one whose configuration is unknown.
func (r *Run) ackWait(c consumer) int64 {
	if state := r.consumers[c]; state != nil {
		return state.AckWait
	}
	return 0
}

// AckWait finds work that takes longer than its consumer waits. Faults delay all work, so it must
// happen without one, or nearly always. Work that met a fault, and is too slow even without that time, is a warning.
func (r *Run) AckWait() (rep Report) {
	redelivered := rep.proof("ack-wait-exceeded", "Messages delivered again because their work took longer than AckWait",
		fixAckWait)
	late := rep.hint("ack-late", "Messages acknowledged after AckWait had passed", fixAckWait)
	var all groups[consumer, struct {
		acked int
		slow  []*work
	}]
	for _, w := range r.work {
		if wait := r.ackWait(consumerOf(w.traffic)); wait > 0 && w.said(history.SaidAck) {
			rep.Examined++
			c := all.at(consumerOf(w.traffic))
			if c.acked++; w.silence.To-w.silence.From > wait {
				c.slow = append(c.slow, w)
			}
		}
	}
	unserved := r.unserved()
	for name, c := range all.all {
		always, wait := len(c.slow) > 1 && nearlyAll(len(c.slow), c.acked), r.ackWait(name)
		for _, w := range c.slow {
			text := fmt.Sprintf("%s held %s for %s without a word; the AckWait of %s is %s.", w.Instance, w,
				seconds(w.silence.To-w.silence.From), name, seconds(wait))
			switch {
			case !always && unserved[w.Instance].Overlap(w.silence):
			case !always && r.disturbed.Overlap(w.silence):
				if r.disturbed.Outside(w.silence.From, w.silence.To) > wait {
					late.addAt(placeOf(w.answer), "%s", text)
				}
			case w.next != nil && w.next.At < w.answer.At:
				redelivered.addAt(placeOf(w.next.traffic), "%s %s got it again at %s.", text, w.next.Instance, seconds(w.next.At))
			default:
				late.addAt(placeOf(w.answer), "%s", text)
			}
		}
	}
	rep.Summary = fmt.Sprintf("Slow work made the server repeat none of %d acknowledged deliveries, except around faults.",
		rep.Examined)
	return rep
}

// unserved returns the times in which streams kept instances waiting. A cluster may do so long after a
// fault.
func (r *Run) unserved() spansBy {
	times, streamOf := spansBy{}, r.streamFinder()
	for _, x := range r.of(history.AppPublish) {
		answered := confirmed(x) || x.Conditional && x.Stream != ""
		if x.Reply && (!answered || x.Done-x.At > semantics.AppKeptWaiting) && streamOf(x) != "" {
			times.add(x.Instance, between(x.At, max(x.At, x.Done)))
		}
	}
	return times.merged()
}

func nearlyAll(some, all int) bool { return 10*some >= 9*all }

// Redeliveries counts the messages that faults have kept from being acknowledged, and that are due
// to be delivered again. What the application does with them is not known yet.
func (r *Run) Redeliveries() (due int) {
	for _, w := range r.work {
		if w.next == nil && w.answer != nil && w.answer.Fault != "" &&
			r.end < w.At+max(r.ackWait(consumerOf(w.traffic)), usualAckWait)+semantics.AppAftermath {
			due++
		}
	}
	return due
}
