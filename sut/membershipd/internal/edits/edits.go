// Package edits puts the edit of a stream at one place among its writes, the same on all replicas.
//
// nats-server keeps settings in the log of the meta group, and messages in that of the stream. Each replica
// applies the two in an order of its own, and in yet another one after a crash. So the meta leader takes
// three steps around an edit:
//
//	hold:       the stream's leader stops proposing, and tells the last index of its log
//	checkpoint: each replica applies up to that index, and makes the result durable
//	            (the edit is proposed)
//	confirm:    each replica has the new settings; the leader then goes on
//
// Every step has a time limit. The edit is refused if the stream's leader misses one of the first two, or if a
// checkpoint fails. A follower that misses a step is like one that is down: it may come to differ, and is then healed.
// Until then it is on probation, see [Config.Missed].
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
	stepLimit = time.Second
	holdLimit = 3 * stepLimit // if the meta leader is lost meanwhile
	poll      = time.Millisecond
)

// Config is what the barrier needs of its node.
type Config struct {
	Server     *server.Server
	System     *nats.Conn
	Log        *slog.Logger
	Peers      func() map[string]bool // the other nodes, and whether each is up
	Checkpoint func(seam.Machine) error
	// Pause has a replica without a Raft log sync each write, until resume is called. It may be nil.
	Pause func(seam.Machine) (resume func())
	// Missed gets a replica whose limits change although it has taken no checkpoint for that. It may evict other
	// messages than its peers.
	Missed func(account string, m seam.Machine)
}

type barrier struct {
	Config

	js   *seam.Assigner
	held sync.Map // target -> *hold

	mu      sync.Mutex
	waiting map[target][]edit // has a key while a goroutine works on that stream
}

type target struct {
	Account string `json:"account"`
	Stream  string `json:"stream"`
}

// edit is a call that waits for the barrier.
type edit struct {
	*seam.Call

	matters rule // whether it needs the barrier
	risky   rule // whether it could lose messages without it
}

// Run orders edits until ctx ends. With the workaround off, it only takes the steps that another meta leader asks for.
func Run(ctx context.Context, cfg Config) error {
	js := seam.OpenAssigner(cfg.Server)
	if js == nil {
		return nil // the server stops
	}
	b := &barrier{Config: cfg, js: js, waiting: map[target][]edit{}}
	if err := b.interceptAll(ctx); err != nil {
		return err
	}
	sub, err := cfg.System.Subscribe(subject(cfg.Server.Name()), func(m *nats.Msg) { b.receive(ctx, m) })
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection closes next
	<-ctx.Done()
	return nil
}

func (b *barrier) interceptAll(ctx context.Context) error {
	if !workaround.FromContext(ctx).On(workaround.EditBarrier) {
		return nil
	}
	if meta := seam.MetaNode(b.Server); meta != nil {
		b.js.OnEdits(meta, b.beforeEdit)
	}
	err := errors.Join(b.intercept(ctx, server.JSApiStreamUpdate, changesRules, changesRules),
		b.intercept(ctx, server.JSApiConsumerDelete, changesInterest, never))
	for _, api := range []string{server.JSApiConsumerCreateEx, server.JSApiConsumerCreate, server.JSApiDurableCreate} {
		err = errors.Join(err, b.intercept(ctx, api, b.declaresInterest, b.declaresInterest))
	}
	return err
}

// assignment has no Config if the stream does not exist.
func (b *barrier) assignment(t target) (stream seam.Assignment) {
	b.js.With(t.Account, t.Stream, func(a seam.Assignment) { stream = a })
	return stream
}

func (b *barrier) applies(r rule, t target, c *seam.Call) bool {
	stream := b.assignment(t)
	return stream.Config != nil && r(stream, c.Body)
}

func (b *barrier) intercept(ctx context.Context, api string, matters, risky rule) error {
	streamToken := slices.Index(strings.Split(api, "."), "*")
	return seam.Intercept(b.Server, api, func(c *seam.Call) {
		t := target{c.Account.Name, strings.Split(c.Subject, ".")[streamToken]}
		if !b.Server.JetStreamIsLeader() {
			c.Proceed()
			return
		}
		if !b.enqueue(ctx, t, edit{c, matters, risky}) {
			c.Proceed()
		}
	})
}

// enqueue also takes a call that needs no barrier while earlier ones wait, so that it does not overtake them.
func (b *barrier) enqueue(ctx context.Context, t target, c edit) bool {
	needed := b.applies(c.matters, t, c.Call)
	b.mu.Lock()
	defer b.mu.Unlock()
	calls, busy := b.waiting[t]
	if !busy && !needed {
		return false
	}
	b.waiting[t] = append(calls, c)
	if !busy {
		go b.work(ctx, t)
	}
	return true
}

// work makes the waiting calls of a stream in their order.
func (b *barrier) work(ctx context.Context, t target) {
	for calls := b.take(t); len(calls) > 0; calls = b.take(t) {
		for i, c := range calls {
			if b.applies(c.matters, t, c.Call) {
				b.order(ctx, t, calls[i:])
				break
			}
			c.Proceed()
		}
	}
}

func (b *barrier) take(t target) []edit {
	b.mu.Lock()
	defer b.mu.Unlock()
	calls := b.waiting[t]
	b.waiting[t] = nil
	if len(calls) == 0 {
		delete(b.waiting, t)
	}
	return calls
}
