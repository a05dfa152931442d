package generate

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file gets the clients of a script ready for their steps. A script is an explicit list of requests, waits and
// faults, and the [Player] runs its requests.
//
// A written step comes from a user's experiment file, and runs as soon as the step before it has ended. Right after a
// kill, its client may still hold a dead connection or be about to reconnect, and the request would never reach a
// server. So after each fault the player pings the server, and waits for the client to reconnect, before it sends the
// client's next request. It does not ping before every request, which would slow down bursts of requests that are meant
// to race.
//
// Other steps were recorded from a run, and keep their recorded pace. Steps are numbered from 1. A client is pinned if
// it may connect to only one node.

const (
	connectTimeout = 10 * time.Second
	connectPoll    = 10 * time.Millisecond
)

var errNotMember = errors.New("its node is not a member of the cluster")

// A connection is one client of a script.
type connection struct {
	*actor // sends the requests, and records them in the run's history

	pinnedTo   string // the only node that it connects to; "" if it fails over
	lastPing   pingResult
	reconnects uint64 // the client's reconnect count at the last call of hasReconnected
}

// A pingResult is what the player has found out about a connection since the last fault began or ended.
type pingResult int

const (
	unchecked pingResult = iota
	reachable
	unreachable // later steps do not wait again, or a step with 'count: 1000' would take hours
)

// A FaultEffect says what the active faults do to a node.
type FaultEffect int

// The effects, from the mildest to the most severe.
const (
	unaffected   FaultEffect = iota // no fault is active on the node
	NodeImpaired                    // the daemon runs, but may be paused or cut off
	NodeDown                        // the daemon has ended, or is about to
)

// FaultsChanged tells the player that a fault or an operator action has begun or ended, so connections must be checked
// again. effects lists the nodes that active faults affect, by name.
func (p *Player) FaultsChanged(effects map[string]FaultEffect) {
	p.faultEffects = effects
	for _, c := range p.clients {
		c.lastPing = unchecked
	}
}

// connectionOf returns the client of a step, and creates it on first use.
func (p *Player) connectionOf(ctx context.Context, s script.Step) (*connection, error) {
	if c := p.clients[s.Client]; c != nil {
		return c, nil
	}
	e := p.world.env
	c := &connection{}
	site, _ := e.Cluster.Spec().Topology.SiteOf(cluster.NodeID(s.Node))
	scope := workload.Scope{Account: s.Account, At: site.Name}
	if s.Pinned() {
		scope.At = s.Node
		c.pinnedTo = s.Node
	}
	nodeIndex := slices.IndexFunc(e.In(scope).Nodes(), func(n cluster.Node) bool { return string(n.ID()) == s.Node })
	if nodeIndex < 0 && s.Pinned() {
		return nil, errNotMember
	}
	var err error
	if c.actor, err = (&actor{world: p.world, env: e}).connect(ctx, scope, max(0, nodeIndex)); err != nil {
		return nil, err
	}
	p.mu.Lock() // for RecipientOf
	defer p.mu.Unlock()
	p.clients[s.Client] = c
	return c, nil
}

// AwaitClients waits until all clients are connected, for at most ten seconds.
func (p *Player) AwaitClients(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for _, a := range p.world.extraActors { // the actors that connectionOf has created
		await.Until(ctx, connectPoll, func() bool {
			return a.conn().IsConnected() && a.conn().FlushTimeout(time.Second) == nil
		})
	}
}

// awaitConnections waits for the client of a step, and for the subscribers that the step's message may have to reach.
// If the step's client stays disconnected, its request fails, and the history shows that it was never sent.
func (p *Player) awaitConnections(ctx context.Context, s script.Step) {
	limit := connectTimeout
	if s.Optional && s.Timeout > 0 { // it must not hold up the script for longer than an unanswered request does
		limit = time.Duration(s.Timeout)
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	// Do not ping a node that may be paused. A script may send to it on purpose, and the ping would wait until the client
	// has given up its connection.
	own := p.clients[s.Client]
	connectedToImpaired := p.faultEffects[own.pinnedTo] == NodeImpaired && own.conn().IsConnected()
	if !connectedToImpaired {
		own.awaitPong(limited)
	}
	resubscribed := false
	for _, subject := range slices.Sorted(maps.Keys(p.subscriptions)) {
		for _, sub := range p.subscriptions[subject] {
			if c := p.clients[sub.client]; p.faultEffects[c.pinnedTo] == unaffected {
				c.awaitPong(limited)
				resubscribed = c.hasReconnected() || resubscribed
			}
		}
	}
	if resubscribed {
		await.Sleep(ctx, s.PropagationWait()) // until the other nodes know the restored subscriptions
	}
}

// subscribersOf returns the clients of the open subscriptions that the n-th step refers to. Clients that are pinned to
// the victim of a fault come last.
func (p *Player) subscribersOf(n int, s script.Step) (subscribers []*connection) {
	clients := s.Subscribers(p.steps[:n-1])
	for _, sub := range p.subscriptions[s.Subject] {
		if slices.Contains(clients, sub.client) {
			subscribers = append(subscribers, p.clients[sub.client])
		}
	}
	slices.SortStableFunc(subscribers, func(a, b *connection) int {
		return cmp.Compare(p.faultEffects[a.pinnedTo], p.faultEffects[b.pinnedTo])
	})
	return subscribers
}

// awaitSubscriber waits until one of the subscribers that the n-th step refers to is connected.
func (p *Player) awaitSubscriber(ctx context.Context, n int, s script.Step) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for _, c := range p.subscribersOf(n, s) {
		if c.awaitPong(ctx); c.lastPing == reachable {
			return
		}
	}
}

// AwaitDeliveries waits until the messages that earlier steps have sent can have reached the subscribers of the n-th
// step, a [script.Received]. Otherwise {messages: 0} would hold for a message that is on its way. The wait takes at
// most half of the step's deadline.
//
// A pong shows that a server has processed all that its client sent, and that the client has read all that the server
// sent before. No such barrier exists between two nodes, or for a consumer's deliveries, so those get a fixed time.
func (p *Player) AwaitDeliveries(ctx context.Context, n int, s script.Step) {
	if !s.IsHandwritten() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.Expect.Within/2, connectTimeout))
	defer cancel()
	// A ping to a node that may be paused would wait until the client has given up its connection.
	flush := func(c *actor) {
		if c.conn().IsConnected() && p.faultEffects[c.conn().ConnectedServerName()] == unaffected {
			_ = c.conn().FlushWithContext(ctx) // CheckSubscribers reports a subscriber without a connection
		}
	}
	for _, a := range p.world.extraActors {
		flush(a)
	}
	await.Sleep(ctx, s.PropagationWait())
	for _, c := range p.subscribersOf(n, s) {
		flush(c.actor)
		handled := make(chan struct{})
		if c.conn().Barrier(func() { close(handled) }) == nil { // runs after the handlers of all messages read so far
			select {
			case <-handled:
			case <-ctx.Done():
			}
		}
	}
}

// CheckSubscribers returns an error if the n-th step, a [script.Received] that has just been played, refers to open
// subscriptions of which none has a connection. Their messages then say nothing about what the server delivers. One
// connection is enough, so that a script can count the messages of a queue group that has lost a member.
func (p *Player) CheckSubscribers(n int, s script.Step) error {
	subscribers := p.subscribersOf(n, s)
	isConnected := func(c *connection) bool { return c.lastPing == reachable }
	if len(subscribers) == 0 || slices.ContainsFunc(subscribers, isConnected) {
		return nil
	}
	return errors.New("its subscriber has no connection, so no message could arrive")
}

// awaitPong waits until the server answers a ping or ctx ends, and stores the result in c.lastPing. It returns at once
// if an earlier result still matches the connection's status. ctx must have a deadline.
func (c *connection) awaitPong(ctx context.Context) {
	connected := c.conn().IsConnected()
	stillReachable := c.lastPing == reachable && connected
	stillUnreachable := c.lastPing == unreachable && !connected
	if stillReachable || stillUnreachable {
		return
	}
	c.lastPing = unreachable
	pong := func() bool { return c.conn().IsConnected() && c.conn().FlushWithContext(ctx) == nil }
	if await.Until(ctx, connectPoll, pong) {
		c.lastPing = reachable
	}
}

// hasReconnected reports whether the client has reconnected since the last call.
func (c *connection) hasReconnected() bool {
	before := c.reconnects
	c.reconnects = c.conn().Stats().Reconnects
	return c.reconnects != before
}

// AwaitPlacement waits until the meta leader can place a stream on every node, before step s asks it to.
//
// The meta leader considers a node only after it has received the node's statistics, which may be up to ten seconds
// after the cluster has converged. No monitoring endpoint shows this. So we ask for a stream on nodes with a tag that
// no node has. That creates nothing, and the refusal says "peer offline" for as long as statistics are missing.
func (p *Player) AwaitPlacement(ctx context.Context, s script.Step) {
	const (
		limit   = 15 * time.Second
		poll    = 100 * time.Millisecond
		subject = "STREAM.CREATE.CHAOS_PLACEMENT"
		// A server without a cluster ignores the tag, but refuses the replicas. Some accounts require max_bytes.
		config = `{"name":"CHAOS_PLACEMENT","num_replicas":2,"max_bytes":1024,"placement":{"tags":["chaos-no-node"]}}`
	)
	c := p.clients[s.Client]
	if c == nil || p.mustReplayExactly(s) || len(p.world.env.Cluster.Nodes()) == 1 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	await.Until(ctx, poll, func() bool {
		m, err := c.conn().RequestMsg(c.apiMsg(subject, []byte(config)), requestTimeout)
		return err != nil || !strings.Contains(string(m.Data), "peer offline") // the step itself meets any other error
	})
}

// RecipientOf returns the recipient of a step that has been sent. It is safe to call from an async step's goroutine.
func (p *Player) RecipientOf(s script.Step) script.Recipient {
	p.mu.Lock()
	defer p.mu.Unlock()
	return script.Recipient{Conn: p.clients[s.Client].conn(), Subject: s.Subject,
		Stream: script.Script{Steps: p.steps}.StreamFor(s)}
}
