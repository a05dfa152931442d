package seam

import (
	"errors"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// The place of the consumer sequence among the tokens of an ack subject. The long form has a domain and an account.
const (
	shortAckTokens, deliveryInShortAck = 9, 6
	deliveryInLongAck                  = 8
)

type acksLayout struct {
	queueLayout

	queue                 offset[unsafe.Pointer]
	wake                  offset[chan struct{}]
	subject               offset[string]
	header                offset[int]
	msg                   offset[[]byte]
	nextSeq, nextDelivery offset[uint64]
	deliveryFloor         offset[uint64]
}

var findAcksLayout = sync.OnceValues(func() (*acksLayout, error) {
	var errs []error
	c := structure{reflect.TypeFor[server.Account](), &errs}.follow("js").follow("streams").follow("consumers")
	q := findQueue(c.follow("ackMsgs"))
	return &acksLayout{
		queueLayout: q, queue: c.pointer("ackMsgs"), wake: find[chan struct{}](c.follow("ackMsgs"), "ch"),
		subject: find[string](q.item, "subject"), header: find[int](q.item, "hdr"), msg: find[[]byte](q.item, "msg"),
		nextSeq: find[uint64](c, "sseq"), nextDelivery: find[uint64](c, "dseq"), deliveryFloor: find[uint64](c, "adflr"),
	}, errors.Join(errs...)
})

// VetAcks corrects the acks of the policy all whose message is not pending: it was removed, has used up max_deliver,
// or came from an earlier life of the consumer. The server takes the consumer sequence of such an ack as its floor,
// and confirms but ignores all acks up to there. The stores ignore the ack itself. A second call does nothing.
// corrected is called for each such ack.
func (l Ledger) VetAcks(corrected func()) error {
	at, err := findAcksLayout()
	if err != nil || l.Config().AckPolicy != server.AckAll {
		return err
	}
	if queue := *at.queue.of(l.c); *at.limit.of(queue) == 0 {
		at.sieve(queue, (&ackDetour{ledger: l, at: at, queue: queue, corrected: corrected}).take)
	}
	return nil
}

// ackDetour holds acks until it has the consumer's lock, and keeps their order. They arrive in the loop of a
// connection and under the queue's lock, where nobody may wait for the consumer's.
type ackDetour struct {
	ledger    Ledger
	at        *acksLayout
	queue     unsafe.Pointer
	corrected func()
	held      []unsafe.Pointer // the queue's lock guards it
	failed    failedJobs       // the consumer's lock guards it
}

func (d *ackDetour) take(ack unsafe.Pointer) bool {
	if d.held = append(d.held, ack); len(d.held) == 1 {
		go d.ledger.Locked(d.pass)
	}
	return true
}

func (d *ackDetour) pass(l Ledger) {
	lock := d.at.lock.of(d.queue)
	lock.Lock()
	acks := d.held
	d.held = nil
	lock.Unlock()
	if !l.at.leader.of(l.c).Load() {
		return // the server has dropped its queue too
	}
	var highest uint64
	for _, ack := range acks {
		if !settles((*d.at.msg.of(ack))[max(*d.at.header.of(ack), 0):]) {
			continue
		}
		if seq := d.vet(l, d.at.subject.of(ack)); seq < *d.at.nextSeq.of(l.c) {
			highest = max(highest, seq)
		}
	}
	d.endFailedJobs(l, highest) // last: the server confirms an ack once a replica has applied one of its sequence
	lock.Lock()
	defer lock.Unlock()
	waiting := d.at.waiting.in(d.queue)
	for _, ack := range acks {
		waiting.Set(reflect.Append(waiting, reflect.NewAt(d.at.item.t, ack)))
	}
	select {
	case *d.at.wake.of(d.queue) <- struct{}{}:
	default:
	}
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
	delivery = min(delivery, *d.at.nextDelivery.of(l.c)-1)
	for other, p := range l.Pending() {
		if other > seq {
			delivery = min(delivery, p.Sequence-1)
		} else {
			covered = max(covered, other)
		}
	}
	*subject = withDelivery(*subject, delivery)
	taken := delivery > *d.at.deliveryFloor.of(l.c) && (seq < *d.at.nextSeq.of(l.c) || l.Config().FlowControl)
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
	failed := d.failed.take(*l.at.redelivered.of(l.c), l.Pending(), *l.Floor(), upTo)
	for _, seq := range failed {
		l.Ack(*d.at.deliveryFloor.of(l.c), seq)
	}
	if stream := *l.at.stream.of(l.c); len(failed) > 0 && !l.replicated() {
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

//go:linkname ackReplyInfo github.com/nats-io/nats-server/v2/server.ackReplyInfo
func ackReplyInfo(subject string) (seq, delivery, count uint64, at int64, pending uint64)

//go:linkname ackInStream github.com/nats-io/nats-server/v2/server.(*stream).ackMsg
func ackInStream(stream, consumer unsafe.Pointer, seq uint64) bool
