package seam

// noResponders is the header with which a server says that a request has reached no subscriber.
const noResponders = "NATS/1.0 503\r\n\r\n"

// Reply is "" if the client wants no answer, or has had one.
func (a Arrival) Reply() string { return *inReply.of(a.msg) }

// OnSends calls f with the destination of each answer and delivery of a stream. f must not call the server.
func (m Machine) OnSends(f func(subject string)) {
	outQueue.onPush(*outItems.of(*streamOut.of(m.stream)), func(p *jsPubMsg, _ uint64) { f(*outSubject.of(p)) })
}

// AnswerNoResponders gives a request the answer that it gets while the stream has no leader.
// [Machine.OnSends] does not see it.
func (m Machine) AnswerNoResponders(reply string) { m.sendStatus(reply, noResponders) }

func (m Machine) sendStatus(reply, header string) {
	answer, queue := newOutMsg(), *outItems.of(*streamOut.of(m.stream))
	*outSubject.of(answer), *outHeader.of(answer) = reply, []byte(header)
	outQueue.deliver(queue, answer)
}

// Unfinished counts the latest arrivals, which the stream may not have proposed, stored, refused or dropped yet.
func (m Machine) Unfinished() int {
	queue := *streamIn.of(m.stream)
	inQueue.lock.of(queue).Lock()
	defer inQueue.lock.of(queue).Unlock()
	return unfinishedIn(queue)
}
