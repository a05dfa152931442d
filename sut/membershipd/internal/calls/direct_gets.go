package calls

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file makes direct gets, which kv.Get and object lookups use, see every acknowledged write.
//
// nats-server lets any replica answer a direct get, and by default any mirror too. A follower applies a write only
// after the leader has acknowledged it, so even on an idle cluster a client can miss its own write. Here only the
// stream leader answers, and mirrors do not subscribe to their origin's direct gets.
//
// Followers stay subscribed, and forward each request to the leader (direct_gets_forward.go). Unsubscribing them would
// be cheaper, but clients would get "no responders" during every election. It would not be exact either, because the
// server has no event for the loss of leadership. So a replica checks at each request whether it leads. A Raft node
// reports that only after it has applied the entries of all earlier terms.

// These keys of a stream's metadata allow stale reads if their value is "true".
const (
	// followerReadsKey lets every replica answer the stream's direct gets.
	followerReadsKey = "unibus.follower_reads"
	// mirrorReadsKey, on a mirror, lets the mirror answer its origin's direct gets.
	mirrorReadsKey = "unibus.mirror_reads"
)

// hookDirectGets applies the policy for direct gets at each point after which the server could subscribe a replica.
// The tick repeats it, for the updates that a node applies while it starts or catches up.
func (g *Guard) hookDirectGets(events *seam.Events) {
	route := func(name streamName, next *server.StreamConfig) {
		if replica, ok := seam.FindStream(g.srv, name.Account, name.Stream); ok {
			g.routeDirectGets(name, replica, next)
		}
	}
	for _, kind := range []seam.Kind{seam.StreamStarts, seam.StreamLeads, seam.RestoreEnds} {
		events.On(kind, byName(func(name streamName) { route(name, nil) }))
	}
	events.On(seam.RoutesListen, func(seam.Event) {
		meta := seam.MetaNode(g.srv)
		if meta == nil {
			return // the server is shutting down
		}
		events.AssignmentHooks.AroundUpdates(meta, func(account string, next *server.StreamConfig) (before, after func()) {
			name := streamName{Account: account, Stream: next.Name}
			return func() { route(name, next) }, func() { route(name, nil) }
		})
	})
}

// routeDirectGets applies the policy for direct gets to a local replica. next is the configuration that the server is
// about to apply, or nil.
func (g *Guard) routeDirectGets(name streamName, replica seam.Machine, next *server.StreamConfig) {
	g.reads.listen()
	config := replica.Config()
	if next != nil {
		config = *next
	}
	if !config.AllowDirect && config.Mirror == nil && !replica.RoutesDirectGets() {
		return
	}
	g.reads.accounts.LoadOrStore(name.Account, true)
	// The server sets mirror_direct by itself if the origin is in the same account. With an external origin, the
	// setting is the user's choice.
	external := config.Mirror != nil && config.Mirror.External != nil
	err := replica.RouteDirectGets(seam.DirectGetPolicy{
		Subscribe:       config.AllowDirect && !g.reads.draining.Load(),
		AnyReplica:      config.Metadata[followerReadsKey] == "true",
		AnswerForOrigin: external || config.Metadata[mirrorReadsKey] == "true",
		Divert:          func(replica seam.Machine, get seam.DirectGet) { g.reads.divert(name, replica, get) },
	})
	if err != nil && !replica.Closed() {
		g.log.Warn("this node's replica does not receive direct gets", "account", name.Account, "stream", name.Stream,
			"error", err)
	}
}

// drainDirectGets leaves new direct gets to the other nodes, and waits briefly for the requests that this node holds.
// A server that shuts down can no longer forward requests, but keeps its subscriptions until it has closed each stream.
func (g *Guard) drainDirectGets() {
	g.reads.draining.Store(true)
	unsubscribed := make(chan struct{})
	go func() { // a stream that hangs on its disk keeps its lock, and must not delay the shutdown
		defer close(unsubscribed)
		g.rerouteDirectGets()
	}()
	select {
	case <-unsubscribed:
		g.reads.awaitIdle()
	case <-time.After(drainWait):
	}
}

// rerouteDirectGets applies the policy again to each local replica that has one.
func (g *Guard) rerouteDirectGets() {
	for accountName := range g.reads.accounts.Range {
		account, err := g.srv.LookupAccount(accountName.(string))
		if err != nil {
			continue
		}
		for _, replica := range seam.StreamReplicas(account) {
			if replica.RoutesDirectGets() {
				g.routeDirectGets(streamName{Account: account.Name, Stream: replica.Config().Name}, replica, nil)
			}
		}
	}
}
