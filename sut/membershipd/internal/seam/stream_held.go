package seam

import "github.com/nats-io/nats-server/v2/server"

// This file lets a hook delay a publish. An Arrival (stream_inbox.go) is a message that is about to enter a stream's
// inbound queue, and dropHeader is a header that makes the stream reject a message. An expression such as
// *inReply.of(m) is a private field of the server's queued message m (layout.go).

// Held is a client's message that was taken out of its stream's queue. Later messages can overtake it.
type Held struct{ arrival Arrival }

// Hold takes the message out of the stream's processing: the stream neither stores it nor responds. The message must
// not be part of a batch. Any goroutine may later call either Release or Refuse on the result, once. If neither is
// called, the message is dropped.
func (a Arrival) Hold() Held {
	// An arrival hook cannot keep the message out of the queue. So keep a copy, and turn the queued message into one
	// that the stream drops silently.
	queued, held := a.msg, newInMsg()
	*inReply.of(held) = a.Reply()
	*inBody.of(held) = a.Body()
	*inTrace.of(held) = *inTrace.of(queued)
	*inReply.of(queued) = ""
	*inHeader.of(queued) = []byte(dropHeader)
	*inTrace.of(queued) = nil
	a.msg = held
	return Held{a}
}

// Release hands the message to the stream, and returns once the stream has proposed, stored or rejected it.
func (h Held) Release() {
	a := h.arrival
	a.replica.WriteLock().RLock()
	defer a.replica.WriteLock().RUnlock()
	const sourced = false // it comes from a client
	// The server reports any error to the client.
	_ = proposeMsg(a.replica.stream, a.Subject, a.Reply(), a.Header, a.Body(), *inTrace.of(a.msg), sourced)
}

// Refuse responds to the client with an error, and drops the message.
func (h Held) Refuse(why *server.ApiError) { h.arrival.respond(why) }
