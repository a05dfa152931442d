package seam

import "github.com/nats-io/nats-server/v2/server"

// This file measures the progress of the embedded server's shutdown. Package embedded keeps waiting for as long as
// Parts.Left falls, which tells a slow shutdown of many streams from one that hangs.

// Parts tracks the progress of a server's shutdown, in which it stops its Raft groups, streams and consumers one by
// one. The streams and consumers are collected beforehand, because a stopping server no longer lists them.
type Parts struct {
	raft      *Raft     // nil if the meta group was not running
	streams   []Machine // the local stream replicas
	consumers []*consumer
}

// TrackShutdown returns the parts of a running server: all its Raft groups, and the streams and consumers of one
// account.
func TrackShutdown(srv *server.Server, account string) Parts {
	p := Parts{raft: RaftOf(srv)}
	if a, err := srv.LookupAccount(account); err == nil {
		p.streams = StreamReplicas(a)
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
		// A Raft node leaves this list when it stops. Stepping down comes earlier, and is progress too.
		for _, node := range p.raft.Groups() {
			n++
			count(node.State() == server.Leader)
		}
	}
	for _, m := range p.streams {
		count(!m.Closed())
	}
	for _, c := range p.consumers {
		// These are the private fields mu and closed of the server's consumer; see layout.go.
		consumerLock.of(c).RLock()
		count(!*consumerClosed.of(c))
		consumerLock.of(c).RUnlock()
	}
	return n
}
