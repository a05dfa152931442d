package seam

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// This file corrects acks for consumers with the ack policy all, before the server processes them.
//
// An ack's subject carries a stream sequence and a consumer sequence. If the message is pending, the server uses the
// consumer sequence of its first delivery. But the message may not be pending: it was removed from the stream, has
// exhausted max_deliver, or was delivered by an earlier consumer of the same name. Then two things go wrong in
// the server's (*consumer).processAckMsgLocked and the stores that it updates:
//
//   - The leader takes the consumer sequence in the subject as its ack floor. It confirms but ignores later acks up to
//     that sequence, even for messages that are still pending.
//   - The consumer stores ignore the ack, so the earlier messages that it covers stay pending there.
//
// For example, messages 1 and 2 are delivered with consumer sequences 1 and 2, and message 1 is redelivered with 3.
// If message 1 is above the ack floor but no longer pending when that delivery is acked, the floor rises to consumer
// sequence 3, and the ack of message 2 is ignored. So we lower the consumer sequence in the first ack to 1.
//
// In the code, seq is a stream sequence and delivery a consumer sequence; the leader has an ack floor for each. An
// expression such as *ackSubject.of(ack) is an unexported field of the server's value ack.

// An ack subject has a short form, and a long form that adds a domain and an account. These are the number of tokens in
// the short form, and the index of the consumer sequence in each form.
const (
	shortAckTokens     = 9
	deliveryInShortAck = 6
	deliveryInLongAck  = 8
)

// CorrectAcks starts correcting acks for messages that are not pending, which the server mishandles under the ack
// policy all. It calls corrected for each such ack. It does nothing for other ack policies, or if it was called before.
func (l Ledger) CorrectAcks(corrected func()) {
	// The ack queue has a size limit only once a filter is installed.
	if queue := *consumerAcks.of(l.c); l.Config().AckPolicy == server.AckAll && *ackQueue.limit.of(queue) == 0 {
		ackQueue.setFilter(queue, (&ackCorrector{ledger: l, queue: queue, corrected: corrected}).hold)
	}
}

// An ackCorrector takes acks out of a consumer's ack queue, corrects them, and puts them back in the same order. The
// correction needs the consumer's lock, so it runs in a separate goroutine: acks arrive in a connection's read loop and
// under the queue's lock, where we must not wait for the consumer's lock.
type ackCorrector struct {
	ledger    Ledger
	queue     *ipQueue[*jsAckMsg]
	corrected func()
	held      []*jsAckMsg       // guarded by the queue's lock
	exhausted exhaustedMessages // guarded by the consumer's lock
}

// hold is the queue's filter. It takes every ack and returns true, so that the queue does not enqueue it. The first ack
// of a batch starts the goroutine for that batch.
func (d *ackCorrector) hold(ack *jsAckMsg) bool {
	if d.held = append(d.held, ack); len(d.held) == 1 {
		go d.ledger.WithLock(d.correctHeld)
	}
	return true
}

// correctHeld corrects the held acks and hands them to the server. The caller must hold the consumer's lock.
func (d *ackCorrector) correctHeld(l Ledger) {
	lock := ackQueue.lock.of(d.queue)
	lock.Lock()
	acks := d.held
	d.held = nil
	lock.Unlock()
	if !consumerLeader.of(l.c).Load() {
		return // the server also drops its queued acks when it stops leading
	}
	var highest uint64 // the highest acked stream sequence that the consumer has reached
	for _, ack := range acks {
		if !isAck(ackBody(ack)) {
			continue
		}
		if seq := d.correct(l, ackSubject.of(ack)); seq < *consumerNextSeq.of(l.c) {
			highest = max(highest, seq)
		}
	}
	// Do this after all corrections: the server confirms a client's ack as soon as a replica has applied any ack with
	// the same sequence.
	d.ackExhausted(l, highest)
	ackQueue.deliver(d.queue, acks...)
}

// correct handles one ack, and returns its stream sequence. If the message is above the ack floor but not pending, it
// lowers the consumer sequence in the subject below that of every later pending message. If the leader is then going to
// accept the ack, it also records in the stores an ack of the last pending message that the ack covers.
func (d *ackCorrector) correct(l Ledger, subject *string) uint64 {
	seq, delivery, _, _, _ := ackReplyInfo(*subject)
	// A pending message at or below the floor shows that the floor is too high, and the server would ignore this ack.
	if seq <= *l.AckFloor() && l.Pending()[seq] != nil {
		l.LowerAckFloor()
	}
	if seq <= *l.AckFloor() || l.Pending()[seq] != nil { // the server handles these acks correctly
		return seq
	}
	d.corrected()
	delivery, lastCovered := l.correctedDelivery(seq, delivery)
	// The server reads the sequences from the subject, so rewriting it is the correction.
	*subject = withDelivery(*subject, delivery)
	// The leader accepts an ack above its floor, but without flow control only for a sequence that it has reached.
	aboveFloor := delivery > *consumerDeliveryFloor.of(l.c)
	reached := seq < *consumerNextSeq.of(l.c)
	accepted := aboveFloor && (reached || l.Config().FlowControl)
	if accepted && lastCovered > 0 {
		l.AckOnAllReplicas(l.Pending()[lastCovered].Sequence, lastCovered)
	}
	return seq
}

// correctedDelivery returns the consumer sequence for an ack of seq, a message that is not pending: delivery, lowered
// to just before every later pending message. lastCovered is the last pending message before seq, or 0.
func (l Ledger) correctedDelivery(seq, delivery uint64) (corrected, lastCovered uint64) {
	// An ack for an earlier consumer of this name can have a consumer sequence that this one has not reached.
	corrected = min(delivery, *consumerNextDelivery.of(l.c)-1)
	for pendingSeq, p := range l.Pending() {
		if pendingSeq > seq {
			corrected = min(corrected, p.Sequence-1) // p.Sequence is the consumer sequence of its first delivery
		} else {
			lastCovered = max(lastCovered, pendingSeq)
		}
	}
	return corrected, lastCovered
}

// ackExhausted acks the messages up to the stream sequence upTo that have exhausted max_deliver. They are no longer
// pending, so a cumulative ack would miss them, and an interest stream would keep them.
func (d *ackCorrector) ackExhausted(l Ledger, upTo uint64) {
	if l.Config().MaxDeliver <= 0 {
		return
	}
	exhausted := d.exhausted.take(*consumerRedelivered.of(l.c), l.Pending(), *l.AckFloor(), upTo)
	for _, seq := range exhausted {
		l.AckOnAllReplicas(*consumerDeliveryFloor.of(l.c), seq)
	}
	// Without a Raft log, no applied entry tells the stream about these acks, so do that here.
	if stream := *consumerStream.of(l.c); len(exhausted) > 0 && !l.Replicated() {
		go func() { // we hold the consumer's lock, which must not be taken before the stream's
			for _, seq := range exhausted {
				ackInStream(stream, l.c, seq)
			}
		}()
	}
}

// ackBody returns the body of a client's response, without its header.
func ackBody(ack *jsAckMsg) []byte {
	headerLen := max(*ackHeader.of(ack), 0) // negative if there is no header
	return (*ackMsg.of(ack))[headerLen:]
}

// isAck reports whether the server treats a message with this body as an ack. That includes +NXT and +TERM, but not a
// nak or an in-progress notice.
func isAck(body []byte) bool {
	text := string(body)
	return text == "" || text == string(server.AckAck) || text == string(server.AckOK) ||
		strings.HasPrefix(text, string(server.AckNext)) || strings.HasPrefix(text, string(server.AckTerm))
}

// withDelivery returns a valid ack subject with its consumer sequence replaced by delivery.
func withDelivery(subject string, delivery uint64) string {
	tokens, i := strings.Split(subject, "."), deliveryInLongAck
	if len(tokens) == shortAckTokens {
		i = deliveryInShortAck
	}
	tokens[i] = strconv.FormatUint(delivery, 10)
	return strings.Join(tokens, ".")
}

// exhaustedMessages finds the messages that have exhausted max_deliver: the leader still has a redelivery count for
// them, but they are not pending. Each search resumes where the previous one ended, so the cost of an ack is limited by
// the number of sequences that it newly covers.
type exhaustedMessages struct {
	counts       map[uint64]uint64 // the map searched last; the server replaces it in each term and after a reset
	searchedUpTo uint64            // counts has no exhausted message up to this sequence
}

// take removes the exhausted messages up to the sequence upTo from counts, and returns their sequences in order.
// counts, pending and floor are the leader's redelivery counts, pending messages and ack floor.
func (f *exhaustedMessages) take(counts map[uint64]uint64, pending map[uint64]*server.Pending,
	floor, upTo uint64) []uint64 {
	// Start over if the server has replaced the map. Go can compare the identity of maps only through reflect.
	if reflect.ValueOf(counts).UnsafePointer() != reflect.ValueOf(f.counts).UnsafePointer() {
		*f = exhaustedMessages{counts: counts}
	}
	var exhausted []uint64
	check := func(seq uint64) {
		if _, counted := counts[seq]; counted && seq <= upTo && pending[seq] == nil {
			exhausted = append(exhausted, seq)
			delete(counts, seq)
		}
	}
	// Walk the range of sequences or the map, whichever is smaller.
	if upTo <= f.searchedUpTo+uint64(len(counts)) {
		for seq := f.searchedUpTo + 1; seq <= upTo; seq++ {
			check(seq)
		}
	} else {
		for seq := range counts {
			check(seq)
		}
		slices.Sort(exhausted)
	}
	// A message above the ack floor may still become exhausted, so the next search must cover it again.
	f.searchedUpTo = min(max(f.searchedUpTo, upTo), floor)
	return exhausted
}
