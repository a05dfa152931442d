package seam

import "github.com/nats-io/nats-server/v2/server"

// Parts tracks the progress of a server's shutdown, in which it stops its Raft groups, streams and consumers one by
// one. The streams and consumers are collected beforehand, because a stopping server no longer lists them.
type Parts struct {
	raft      *Raft
	streams   []Machine
	consumers []*consumer
}

// PartsOf returns the parts of a running server: all its Raft groups, and the streams and consumers of one account.
func PartsOf(srv *server.Server, account string) Parts {
	p := Parts{raft: OpenRaft(srv)}
	if a, err := srv.LookupAccount(account); err == nil {
		p.streams = Machines(a)
	}
	for _, m := range p.streams {
		p.consumers = append(p.consumers, consumersOf(m.stream)...)
	}
	return p
}

// Left returns the number of shutdown steps that remain: one for each Raft group, stream and consumer that still runs,
// and one more for each group that this server still leads.
func (p Parts) Left() (n int) {
	count := func(left bool) {
		if left {
			n++
		}
	}
	if p.raft != nil {
		for _, node := range p.raft.Groups() {
			n++
			count(node.State() == server.Leader)
		}
	}
	for _, m := range p.streams {
		count(!m.Closed())
	}
	for _, c := range p.consumers {
		consumerLock.of(c).RLock()
		count(!*consumerClosed.of(c))
		consumerLock.of(c).RUnlock()
	}
	return n
}
