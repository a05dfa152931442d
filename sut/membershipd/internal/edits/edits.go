// Package edits makes all replicas of a stream apply a configuration update (an "edit") at the same point in the
// stream's sequence of writes.
//
// nats-server keeps stream configurations in the meta group's Raft log, and messages in the stream's Raft log. Each
// replica interleaves the two logs in its own order, and in yet another order when it replays them after a crash. For
// example, if max_msgs is raised during a burst of publishes, a replica that applies the update late evicts messages
// that its peers keep. On an interest stream, creating or deleting a consumer has a similar effect, so those requests
// count as edits too.
//
// The meta leader therefore intercepts these API calls and runs them inside a barrier. One pass through the barrier is
// a round, with these steps:
//
//	hold:       the stream leader stops proposing writes, and reports its commit index
//	checkpoint: each replica applies its log up to that index, and makes the result durable
//	            (the meta leader now proposes the edit)
//	confirm:    each replica waits until it has applied the edit
//	release:    the stream leader resumes writes
//
// Every step has a timeout. An edit that could lose messages is refused if the stream leader misses the hold or the
// checkpoint, or if any checkpoint fails. A follower that misses a step is treated like a follower that is down: it
// may diverge, and is then resynced. Until then it is on probation: it expires no messages, answers no gets
// and leads no consumer. See [Config.OnMissedCheckpoint].
//
// round.go has the meta leader's side of the protocol, and replica.go the replicas' side. rules.go decides which calls
// need the barrier, and expiry.go extends the steps for an edit that raises max_age.
package edits

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	stepTimeout  = time.Second
	holdTimeout  = 3 * stepTimeout // ends a hold that is never released, for example because the meta leader failed
	pollInterval = time.Millisecond
)

// Config holds the barrier's dependencies. A seam.Machine is this node's replica of a stream.
type Config struct {
	Server     *server.Server
	SysConn    *nats.Conn // a connection in the system account
	Log        *slog.Logger
	Peers      func() map[string]bool   // the other nodes, and whether each is up
	Checkpoint func(seam.Machine) error // makes the replica's applied state durable
	// PauseGroupCommit makes a replica without a Raft log sync every write, until resume is called. It may be nil.
	PauseGroupCommit func(seam.Machine) (resume func())
	// OnMissedCheckpoint is called for a replica whose limits change without a checkpoint having been taken for the
	// change. Such a replica may evict different messages than its peers.
	OnMissedCheckpoint func(account string, m seam.Machine)
}

// A barrier is one node's state, both as the meta leader and as a host of replicas.
type barrier struct {
	Config

	js    *seam.Assigner // reads the meta group's assignments
	holds sync.Map       // target -> *hold

	mu      sync.Mutex
	waiting map[target][]edit // has an entry for a stream exactly while processQueue runs for it
}

// A target identifies a stream.
type target struct {
	Account string `json:"account"`
	Stream  string `json:"stream"`
}

// An edit is an intercepted API call that is queued at the barrier.
type edit struct {
	*seam.Call // Proceed passes it to the server, and Refuse responds with an error

	needsBarrier    rule // whether the call should run inside a round
	mayLoseMessages rule // whether the call could lose messages without a round, and so is refused if the round fails
}

// Run runs the barrier until ctx ends. If the workaround is off, this node intercepts no calls, but still takes part
// in the rounds of another meta leader.
func Run(ctx context.Context, cfg Config) error {
	js := seam.AssignerOf(cfg.Server)
	if js == nil {
		return nil // the server is stopping
	}
	b := &barrier{Config: cfg, js: js, waiting: map[target][]edit{}}
	if err := b.interceptAll(ctx); err != nil {
		return err
	}
	sub, err := cfg.SysConn.Subscribe(subject(cfg.Server.Name()), func(m *nats.Msg) { b.receive(ctx, m) })
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection closes next
	<-ctx.Done()
	return nil
}

func (b *barrier) interceptAll(ctx context.Context) error {
	if !workaround.FromContext(ctx).On(workaround.ConfigUpdateBarrier) {
		return nil
	}
	if meta := seam.MetaNode(b.Server); meta != nil {
		b.js.OnConfigUpdates(meta, b.beforeEdit)
	}
	// The two rules (rules.go) say when a call needs the barrier, and when it is refused if the barrier fails.
	err := errors.Join(b.intercept(ctx, server.JSApiStreamUpdate, changesWriteSemantics, changesWriteSemantics),
		b.intercept(ctx, server.JSApiConsumerDelete, changesInterest, never))
	for _, api := range []string{server.JSApiConsumerCreateEx, server.JSApiConsumerCreate, server.JSApiDurableCreate} {
		err = errors.Join(err, b.intercept(ctx, api, b.declaresInterest, b.declaresInterest))
	}
	return err
}

// assignment returns the stream's assignment in the meta group. Its Config is nil if the stream does not exist.
func (b *barrier) assignment(t target) (stream seam.Assignment) {
	b.js.WithAssignment(t.Account, t.Stream, func(a seam.Assignment) { stream = a })
	return stream
}

// applies reports whether the stream exists and the rule is true for the call.
func (b *barrier) applies(r rule, t target, c *seam.Call) bool {
	stream := b.assignment(t)
	return stream.Config != nil && r(stream, c.Body)
}

// intercept routes the calls of one JetStream API through the barrier while this node is the meta leader. The first
// wildcard in the API's subject is the stream name.
func (b *barrier) intercept(ctx context.Context, api string, needsBarrier, risky rule) error {
	streamToken := slices.Index(strings.Split(api, "."), "*")
	return seam.Intercept(b.Server, api, func(c *seam.Call) {
		t := target{Account: c.Account.Name, Stream: strings.Split(c.Subject, ".")[streamToken]}
		if !b.Server.JetStreamIsLeader() {
			c.Proceed()
			return
		}
		if !b.enqueue(ctx, t, edit{Call: c, needsBarrier: needsBarrier, mayLoseMessages: risky}) {
			c.Proceed()
		}
	})
}

// enqueue queues a call, and returns false if the caller should run it directly instead. A call that needs no barrier
// is still queued behind earlier calls for the same stream, so that it does not overtake them.
func (b *barrier) enqueue(ctx context.Context, t target, c edit) bool {
	needed := b.applies(c.needsBarrier, t, c.Call)
	b.mu.Lock()
	defer b.mu.Unlock()
	calls, busy := b.waiting[t]
	if !busy && !needed {
		return false
	}
	b.waiting[t] = append(calls, c)
	if !busy {
		go b.processQueue(ctx, t)
	}
	return true
}

// processQueue runs a stream's queued calls in order, until the queue is empty. The first call of a batch that needs
// the barrier starts a round, which the rest of the batch shares.
func (b *barrier) processQueue(ctx context.Context, t target) {
	for calls := b.takeQueued(t); len(calls) > 0; calls = b.takeQueued(t) {
		for i, c := range calls {
			if b.applies(c.needsBarrier, t, c.Call) {
				b.runRound(ctx, t, calls[i:])
				break
			}
			c.Proceed()
		}
	}
}

// takeQueued removes and returns a stream's queued calls. If there are none it deletes the queue, so that the next
// enqueue starts a new goroutine.
func (b *barrier) takeQueued(t target) []edit {
	b.mu.Lock()
	defer b.mu.Unlock()
	calls := b.waiting[t]
	b.waiting[t] = nil
	if len(calls) == 0 {
		delete(b.waiting, t)
	}
	return calls
}
