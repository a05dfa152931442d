package seam

import "github.com/nats-io/nats-server/v2/server"

// Parts are what a server ends one by one when it stops. By then it no longer lists them.
type Parts struct {
	raft      *Raft
	streams   []Machine
	consumers []*consumer
}

// PartsOf lists the parts of a running server: all Raft groups, and the streams and consumers of an account.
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

// Left counts the parts that still run, and the leaderships that are not handed over.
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
