package seam

import (
	"encoding/json"
	"errors"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// An Arrival is a client's message that is about to enter the queue of a stream.
type Arrival struct {
	Subject string
	Header  []byte
	Size    int64 // with subjects and header
	Ahead   int   // messages in the queue, and those that the stream may still be working on

	inbox *inbox
	msg   unsafe.Pointer
}

type inbox struct {
	replica Machine
	store   server.StreamStore

	subject, reply offset[string]
	header         offset[[]byte]
	answers        unsafe.Pointer
	proposed       proposals
}

// OnArrivals calls f for one message at a time, in the order of the queue. f holds up the publisher's connection.
func (m Machine) OnArrivals(f func(Arrival)) error {
	var errs []error
	stream := structure{m.fields().Type(), &errs}
	msgs, at, answers := stream.follow("msgs"), stream.pointer("msgs"), stream.pointer("outq")
	queue := findQueue(msgs)
	taken, busy, size := find[int](msgs, "pos"), find[int64](msgs, "inprogress"), find[uint64](msgs, "sz")
	in := &inbox{replica: m, store: m.Store(), proposed: m.proposals(&errs),
		subject: find[string](queue.item, "subj"), reply: find[string](queue.item, "rply"),
		header: find[[]byte](queue.item, "hdr")}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	in.answers = *answers.of(m.stream)
	q := *at.of(m.stream)
	queued := queue.waiting.in(q)
	queue.onPush(q, func(p unsafe.Pointer, adds uint64) {
		if limit := *queue.limit.of(q); limit == 0 || *size.of(q)+adds <= limit { // else the queue refuses it
			ahead := queued.Len() - *taken.of(q) + int(atomic.LoadInt64(busy.of(q)))
			f(Arrival{*in.subject.of(p), *in.header.of(p), int64(adds), ahead, in, p})
		}
	})
	return nil
}

// Count returns how many messages of a subject are stored or proposed. It can count one twice, but misses none.
func (a Arrival) Count(subject string) uint64 {
	proposed := a.inbox.proposed.count(subject) // first, because messages go from there to the store
	return proposed + a.inbox.store.SubjectsTotals(subject)[subject]
}

// RefuseBatch answers the commit of an atomic batch with an error. The stream then drops the batch.
func (a Arrival) RefuseBatch(why *server.ApiError) {
	a.answer(why)
	copy(sliceHeader(server.JSBatchCommit, a.Header), "0") // no valid value begins so
}

// Refuse answers any message with an error. The stream then drops it, because it expects a name that none can have.
func (a Arrival) Refuse(why *server.ApiError) {
	a.answer(why)
	*a.inbox.header.of(a.msg) = []byte("NATS/1.0\r\n" + server.JSExpectedStream + ": *\r\n\r\n")
}

// answer takes the place of the stream's own.
func (a Arrival) answer(why *server.ApiError) {
	config, reply := a.inbox.replica.Config(), a.inbox.reply.of(a.msg)
	if *reply != "" && !config.NoAck {
		answer, _ := json.Marshal(server.JSPubAckResponse{PubAck: &server.PubAck{Stream: config.Name}, Error: why})
		sendAnswer(a.inbox.answers, *reply, answer)
	}
	*reply = ""
}

//go:linkname sendAnswer github.com/nats-io/nats-server/v2/server.(*jsOutQ).sendMsg
func sendAnswer(queue unsafe.Pointer, subject string, body []byte)
