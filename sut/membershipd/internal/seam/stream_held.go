package seam

import "github.com/nats-io/nats-server/v2/server"

// Held is a client's message that was taken out of the queue of its stream. Later messages overtake it.
type Held struct{ arrival Arrival }

// Hold keeps the stream from storing or answering a message, which must not be part of a batch. Any goroutine may
// then call one method of the result. Without that, the message is dropped.
func (a Arrival) Hold() Held {
	queued, own := a.msg, newInMsg()
	*inReply.of(own), *inBody.of(own), *inTrace.of(own) = a.Reply(), a.Body(), *inTrace.of(queued)
	*inReply.of(queued), *inHeader.of(queued), *inTrace.of(queued) = "", []byte(forNoStream), nil
	a.msg = own
	return Held{a}
}

// Release returns when the stream has proposed, stored or refused the message.
func (h Held) Release() {
	a := h.arrival
	a.replica.Writes().RLock()
	defer a.replica.Writes().RUnlock()
	_ = proposeMsg(a.replica.stream, a.Subject, a.Reply(), a.Header, a.Body(), *inTrace.of(a.msg), false) // it answers
}

// Refuse answers with an error.
func (h Held) Refuse(why *server.ApiError) { h.arrival.answer(why) }
