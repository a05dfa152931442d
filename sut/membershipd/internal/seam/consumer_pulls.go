package seam

import "github.com/nats-io/nats-server/v2/server"

// leaderChanged is the header with which a server tells a client to pull again.
const leaderChanged = "NATS/1.0 409 Leadership Change\r\n\r\n"

// A PullConsumer is this server's replica of one that has several.
type PullConsumer struct {
	Node server.RaftNode

	replica  Machine
	consumer *consumer
	requests *ipQueue[*nextMsgReq]
}

// PullConsumer returns false if the consumer pushes, has one replica, or does not run here.
func (m Machine) PullConsumer(name string) (PullConsumer, bool) {
	c := lookupConsumer(m.stream, name)
	if c == nil {
		return PullConsumer{}, false
	}
	p := PullConsumer{consumerNode(c), m, c, consumerPulls.under(consumerLock, c)}
	return p, p.Node != nil && p.requests != nil
}

// OnPulls calls f with the reply subject of each request for messages. f holds up the client's connection.
func (p PullConsumer) OnPulls(f func(reply string)) {
	pullQueue.onPush(p.requests, func(r *nextMsgReq, _ uint64) { f(*pullReply.of(r)) })
}

// Serves reports whether this replica listens for pulls.
func (p PullConsumer) Serves() bool { return consumerPullSub.under(consumerLock, p.consumer) != nil }

// AnswerLeaderChanged ends a pull.
func (p PullConsumer) AnswerLeaderChanged(reply string) {
	answer, queue := newOutMsg(), *outItems.of(*streamOut.of(p.replica.stream))
	*outSubject.of(answer), *outHeader.of(answer) = reply, []byte(leaderChanged)
	outQueue.deliver(queue, answer)
}
