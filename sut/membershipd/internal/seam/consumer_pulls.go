package seam

import "github.com/nats-io/nats-server/v2/server"

// leaderChangedHeader is the status with which the server tells a client to resend its pull request.
const leaderChangedHeader = "NATS/1.0 409 Leadership Change\r\n\r\n"

// A PullConsumer is this server's replica of a replicated pull consumer.
type PullConsumer struct {
	Node server.RaftNode

	replica  Machine
	consumer *consumer
	requests *ipQueue[*nextMsgReq]
}

// PullConsumer returns the named consumer. It returns false if the consumer is a push consumer, has no Raft group, or
// does not run on this server.
func (m Machine) PullConsumer(name string) (PullConsumer, bool) {
	c := lookupConsumer(m.stream, name)
	if c == nil {
		return PullConsumer{}, false
	}
	p := PullConsumer{consumerNode(c), m, c, consumerPulls.under(consumerLock, c)}
	return p, p.Node != nil && p.requests != nil
}

// OnPulls calls f with the reply subject of each pull request. The client's connection is blocked while f runs.
func (p PullConsumer) OnPulls(f func(reply string)) {
	pullQueue.onPush(p.requests, func(r *nextMsgReq, _ uint64) { f(*pullReply.of(r)) })
}

// Serves reports whether this replica is subscribed to pull requests.
func (p PullConsumer) Serves() bool { return consumerPullSub.under(consumerLock, p.consumer) != nil }

// AnswerLeaderChanged ends the pull request that has this reply subject with the status 409 Leadership Change.
func (p PullConsumer) AnswerLeaderChanged(reply string) {
	answer, queue := newOutMsg(), *outItems.of(*streamOut.of(p.replica.stream))
	*outSubject.of(answer), *outHeader.of(answer) = reply, []byte(leaderChangedHeader)
	outQueue.deliver(queue, answer)
}
