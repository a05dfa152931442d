package seam

import "github.com/nats-io/nats-server/v2/server"

// This file lets package inflight observe a consumer's pull requests, and answer them in place of the server. When a
// consumer leader is deposed, its successor may never have seen the requests that were waiting. Their clients would
// wait in vain until the requests time out, unless they are told to pull again.
//
// An expression such as *pullReply.of(r) is an unexported field of the server's value r. The method readLocked reads
// such a field while it holds the given lock.

// leaderChangedHeader is the status with which the server tells a client to resend its pull request. The server sends
// the same bytes in (*consumer).checkPendingRequests.
const leaderChangedHeader = "NATS/1.0 409 Leadership Change\r\n\r\n"

// A PullConsumer is this server's replica of a replicated pull consumer.
type PullConsumer struct {
	Node server.RaftNode

	replica  Machine // this server's replica of the consumer's stream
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
	p := PullConsumer{Node: consumerNode(c), replica: m, consumer: c, requests: consumerPulls.readLocked(consumerLock, c)}
	return p, p.Node != nil && p.requests != nil
}

// OnPulls calls f with the reply subject of each pull request. The client's connection is blocked while f runs.
func (p PullConsumer) OnPulls(f func(reply string)) {
	pullQueue.onPush(p.requests, func(r *nextMsgReq, _ uint64) { f(*pullReply.of(r)) })
}

// Serves reports whether this replica is subscribed to pull requests.
func (p PullConsumer) Serves() bool {
	return consumerPullSub.readLocked(consumerLock, p.consumer) != nil
}

// AnswerLeaderChanged ends the pull request that has this reply subject with the status 409 Leadership Change.
func (p PullConsumer) AnswerLeaderChanged(reply string) {
	// Like the server, send a header-only message through the stream's queue of outgoing messages.
	answer := newOutMsg()
	queue := *outItems.of(*streamOut.of(p.replica.stream))
	*outSubject.of(answer) = reply
	*outHeader.of(answer) = []byte(leaderChangedHeader)
	outQueue.deliver(queue, answer)
}
