package seam

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets the daemon look at a consumer's delivery at the last moment, and withdraw it.
//
// The hook is in the stream's send queue (queue.go). The server pushes each delivery to that queue with the consumer's
// lock held: in consumer.deliverMsg, or when the consumer's Raft group has committed the delivery. In both cases the
// consumer has already recorded the delivery. An expression such as *outReply.of(msg) is a private field of the server
// (layout.go).

var (
	outConsumer = find[jsPubMsg, *consumer]("o") // nil unless the message is a delivery
	newPull     = allocator[nextMsgReq]()
	pullBody    = find[nextMsgReq, []byte]("msg")

	consumerWaiting = find[consumer, *waitQueue]("waiting")
	waitingHead     = find[waitQueue, *waitingRequest]("head")
	waitingNext     = find[waitingRequest, *waitingRequest]("next")
	waitingReply    = find[waitingRequest, string]("reply")
	waitingMessages = find[waitingRequest, int]("n") // that the request still asks for
)

// replacementPullExpiry is how long the pull request that replaces a withdrawn delivery waits for a message.
const replacementPullExpiry = time.Second

// A Delivery is a message that a consumer is about to send to a client.
type Delivery struct {
	Ledger

	Seq   uint64 // stream sequence
	Count uint64 // 1 for the first delivery of the message

	msg *jsPubMsg
}

// OnDeliveries calls f for each delivery of the consumers for which selects returns true. Both functions run with the
// consumer's lock held. selects also holds the lock of the stream's send queue, so it must not block.
func (m Machine) OnDeliveries(selects func(Ledger) bool, f func(Delivery)) {
	queue := *outItems.of(*streamOut.of(m.stream))
	lock := outQueue.lock.of(queue)
	lock.Lock()
	defer lock.Unlock()
	previous := *outQueue.sizeFunc.of(queue)
	*outQueue.sizeFunc.of(queue) = func(msg *jsPubMsg) uint64 {
		if c := *outConsumer.of(msg); c != nil && selects(Ledger{c}) {
			seq, _, count, _, _ := ackReplyInfo(*outReply.of(msg))
			// f may wait for a store, whose lock comes before the queue's in the lock order. The consumer's lock
			// keeps its deliveries in order meanwhile.
			lock.Unlock()
			f(Delivery{Ledger: Ledger{c}, Seq: seq, Count: count, msg: msg})
			lock.Lock()
			// push wakes the reader only if it found the queue empty, and the reader may have emptied it since.
			outQueue.signal(queue)
		}
		if previous == nil {
			return 0
		}
		return previous(msg)
	}
}

// Withdraw keeps the message from being sent. It does not change the consumer's record of the delivery.
//
// The server has counted the delivery against a client's pull request, and the client would wait for it in vain. So the
// request gets that count back. If the delivery has completed the request, the consumer gets another request for one
// message on that client's behalf.
func (d Delivery) Withdraw() {
	if config := d.Config(); config.DeliverSubject == "" && !d.refundPull() {
		request := server.JSApiConsumerGetNextRequest{Batch: 1, Expires: replacementPullExpiry}
		if config.MaxRequestExpires > 0 {
			request.Expires = min(request.Expires, config.MaxRequestExpires)
		}
		if len(config.PriorityGroups) > 0 {
			request.Group = config.PriorityGroups[0] // the server supports only one
		}
		pull := newPull()
		*pullReply.of(pull) = *outSubject.of(d.msg)
		*pullBody.of(pull), _ = json.Marshal(request) // cannot fail
		pullQueue.deliver(*consumerPulls.of(d.c), pull)
	}
	// No subscription matches the empty subject. Without a consumer, the server does not retry the delivery either.
	*outSubject.of(d.msg) = ""
	*outReply.of(d.msg) = ""
	*outConsumer.of(d.msg) = nil
}

// refundPull lets the pull request that the delivery answers ask for one more message. It returns false if that request
// no longer waits.
func (d Delivery) refundPull() bool {
	queue := *consumerWaiting.of(d.c)
	if queue == nil {
		return false
	}
	for request := *waitingHead.of(queue); request != nil; request = *waitingNext.of(request) {
		if *waitingReply.of(request) == *outSubject.of(d.msg) {
			*waitingMessages.of(request)++
			return true
		}
	}
	return false
}

// Next returns the consumer sequence of the leader's next delivery, and the stream sequence from which it looks for the
// next new message. The consumer sequence is 0 until the server has selected the consumer's start.
func (l Ledger) Next() server.SequencePair {
	return server.SequencePair{Consumer: *consumerNextDelivery.of(l.c), Stream: *consumerNextSeq.of(l.c)}
}

// StartOver makes a consumer without a Raft log forget its deliveries, and start at the stream sequence first.
func (l Ledger) StartOver(first uint64) error {
	*consumerNextSeq.of(l.c) = first
	*consumerNextDelivery.of(l.c) = 1
	*l.AckFloor() = first - 1
	*consumerDeliveryFloor.of(l.c) = 0
	clear(l.Pending())
	_, _ = streamNumPending(l.c) // an error leaves the count unchanged
	l.Wake()
	start := server.SequencePair{Stream: first - 1}
	return l.Store().ForceUpdate(&server.ConsumerState{Delivered: start, AckFloor: start})
}

// PruneSkipList removes the sequences for which unwanted returns true from the skip list (see [Ledger.HasSkipList]). It
// reports whether there were any.
func (l Ledger) PruneSkipList(unwanted func(seq uint64) bool) bool {
	list := l.skipList()
	before := len(*list)
	*list = slices.DeleteFunc(*list, unwanted)
	if remaining := len(*list); remaining > 0 {
		*skipListResume.of(*consumerSkipList.of(l.c)) = (*list)[remaining-1] // as in Machine.SelectStart
	}
	return len(*list) < before
}
