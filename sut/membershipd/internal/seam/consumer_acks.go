package seam

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// The place of the consumer sequence among the tokens of an ack subject. The long form has a domain and an account.
const (
	shortAckTokens, deliveryInShortAck = 9, 6
	deliveryInLongAck                  = 8
)

// VetAcks corrects the acks of the policy all whose message is not pending: it was removed, has used up max_deliver,
// or came from an earlier life of the consumer. The server takes the consumer sequence of such an ack as its floor,
// and confirms but ignores all acks up to there. The stores ignore the ack itself. A second call does nothing.
// corrected is called for each such ack.
func (l Ledger) VetAcks(corrected func()) {
	if queue := *consumerAcks.of(l.c); l.Config().AckPolicy == server.AckAll && *ackQueue.limit.of(queue) == 0 {
		ackQueue.sieve(queue, (&ackDetour{ledger: l, queue: queue, corrected: corrected}).take)
	}
}

// ackDetour holds acks until it has the consumer's lock, and keeps their order. They arrive in the loop of a
// connection and under the queue's lock, where nobody may wait for the consumer's.
type ackDetour struct {
	ledger    Ledger
	queue     *ipQueue[*jsAckMsg]
	corrected func()
	held      []*jsAckMsg // the queue's lock guards it
	failed    failedJobs  // the consumer's lock guards it
}

func (d *ackDetour) take(ack *jsAckMsg) bool {
	if d.held = append(d.held, ack); len(d.held) == 1 {
		go d.ledger.Locked(d.pass)
	}
	return true
}

func (d *ackDetour) pass(l Ledger) {
	lock := ackQueue.lock.of(d.queue)
	lock.Lock()
	acks := d.held
	d.held = nil
	lock.Unlock()
	if !consumerLeader.of(l.c).Load() {
		return // the server has dropped its queue too
	}
	var highest uint64
	for _, ack := range acks {
		if !settles((*ackMsg.of(ack))[max(*ackHeader.of(ack), 0):]) {
			continue
		}
		if seq := d.vet(l, ackSubject.of(ack)); seq < *consumerNextSeq.of(l.c) {
			highest = max(highest, seq)
		}
	}
	d.endFailedJobs(l, highest) // last: the server confirms an ack once a replica has applied one of its sequence
	ackQueue.deliver(d.queue, acks...)
}

// vet keeps the consumer sequence of an ack below those of later messages, and tells the stores what it covers.
// It returns the stream sequence.
func (d *ackDetour) vet(l Ledger, subject *string) uint64 {
	seq, delivery, _, _, _ := ackReplyInfo(*subject)
	if seq <= *l.Floor() && l.Pending()[seq] != nil {
		l.LowerFloor()
	}
	if seq <= *l.Floor() || l.Pending()[seq] != nil {
		return seq
	}
	d.corrected()
	var covered uint64
	delivery = min(delivery, *consumerNextDelivery.of(l.c)-1)
	for other, p := range l.Pending() {
		if other > seq {
			delivery = min(delivery, p.Sequence-1)
		} else {
			covered = max(covered, other)
		}
	}
	*subject = withDelivery(*subject, delivery)
	taken := delivery > *consumerDeliveryFloor.of(l.c) && (seq < *consumerNextSeq.of(l.c) || l.Config().FlowControl)
	if taken && covered > 0 {
		l.Ack(l.Pending()[covered].Sequence, covered)
	}
	return seq
}

// endFailedJobs lets an ack cover the messages that have used up max_deliver. An interest stream would keep them.
func (d *ackDetour) endFailedJobs(l Ledger, upTo uint64) {
	if l.Config().MaxDeliver <= 0 {
		return
	}
	failed := d.failed.take(*consumerRedelivered.of(l.c), l.Pending(), *l.Floor(), upTo)
	for _, seq := range failed {
		l.Ack(*consumerDeliveryFloor.of(l.c), seq)
	}
	if stream := *consumerStream.of(l.c); len(failed) > 0 && !l.replicated() {
		go func() { // the stream's lock comes before the consumer's
			for _, seq := range failed {
				ackInStream(stream, l.c, seq)
			}
		}()
	}
}

// settles reports whether the server takes a body for an ack.
func settles(body []byte) bool {
	said := string(body)
	return said == "" || said == string(server.AckAck) || said == string(server.AckOK) ||
		strings.HasPrefix(said, string(server.AckNext)) || strings.HasPrefix(said, string(server.AckTerm))
}

// withDelivery replaces the consumer sequence in a valid ack subject.
func withDelivery(subject string, delivery uint64) string {
	tokens, i := strings.Split(subject, "."), deliveryInLongAck
	if len(tokens) == shortAckTokens {
		i = deliveryInShortAck
	}
	tokens[i] = strconv.FormatUint(delivery, 10)
	return strings.Join(tokens, ".")
}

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
