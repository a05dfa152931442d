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
// Every step has a time limit, and the edit is made in any case. A replica that has missed a step may come to
// differ, and is then healed.
package edits

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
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
	Checkpoint func(unexported.Machine) error
}

type barrier struct {
	Config

	held map[target]context.CancelFunc // only receive uses it

	mu      sync.Mutex
	waiting map[target][]*unexported.Call // has a key while a goroutine works on that stream
}

type target struct {
	Account string `json:"account"`
	Stream  string `json:"stream"`
}

// Run orders edits until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	b := &barrier{Config: cfg, waiting: map[target][]*unexported.Call{}, held: map[target]context.CancelFunc{}}
	sub, err := cfg.System.Subscribe(subject(cfg.Server.Name()), func(m *nats.Msg) { b.receive(ctx, m) })
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection closes next
	err = b.intercept(ctx, server.JSApiStreamUpdate, changesRules)
	for _, api := range []string{server.JSApiConsumerCreateEx, server.JSApiConsumerCreate, server.JSApiDurableCreate,
		server.JSApiConsumerDelete} {
		err = errors.Join(err, b.intercept(ctx, api, changesInterest))
	}
	if err == nil {
		<-ctx.Done()
	}
	return err
}

// changesRules reports whether an update changes what an entry of the stream's log does.
func changesRules(old server.StreamConfig, request []byte) bool {
	rules := func(c server.StreamConfig) server.StreamConfig {
		return server.StreamConfig{
			MaxMsgs: max(c.MaxMsgs, 0), MaxBytes: max(c.MaxBytes, 0), MaxMsgsPer: max(c.MaxMsgsPer, 0), MaxAge: c.MaxAge,
			Retention: c.Retention, SubjectTransform: c.SubjectTransform, Sealed: c.Sealed, DenyPurge: c.DenyPurge,
			AllowRollup: c.AllowRollup, AllowMsgTTL: c.AllowMsgTTL, SubjectDeleteMarkerTTL: c.SubjectDeleteMarkerTTL,
			AllowMsgSchedules: c.AllowMsgSchedules,
		}
	}
	var next server.StreamConfig
	return json.Unmarshal(request, &next) == nil && !reflect.DeepEqual(rules(old), rules(next))
}

// changesInterest reports whether the stream's consumers decide which messages it stores.
func changesInterest(stream server.StreamConfig, _ []byte) bool {
	return stream.Retention == server.InterestPolicy && stream.Replicas > 1
}

func (b *barrier) intercept(ctx context.Context, api string, matters func(server.StreamConfig, []byte) bool) error {
	streamToken := slices.Index(strings.Split(api, "."), "*")
	return unexported.Intercept(b.Server, api, func(c *unexported.Call) {
		t := target{c.Account.Name, strings.Split(c.Subject, ".")[streamToken]}
		cfg, exists := unexported.AssignedConfig(b.Server, t.Account, t.Stream)
		if !exists || !b.Server.JetStreamIsLeader() || !b.enqueue(ctx, t, c, matters(cfg, c.Body)) {
			c.Proceed()
		}
	})
}

// enqueue also takes a call that needs no barrier while earlier ones wait, so that it does not overtake them.
func (b *barrier) enqueue(ctx context.Context, t target, c *unexported.Call, needed bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	calls, busy := b.waiting[t]
	if !busy && !needed {
		return false
	}
	b.waiting[t] = append(calls, c)
	if !busy {
		go func() {
			for calls := b.take(t); len(calls) > 0; calls = b.take(t) {
				b.order(ctx, t, calls)
			}
		}()
	}
	return true
}

func (b *barrier) take(t target) []*unexported.Call {
	b.mu.Lock()
	defer b.mu.Unlock()
	calls := b.waiting[t]
	b.waiting[t] = nil
	if len(calls) == 0 {
		delete(b.waiting, t)
	}
	return calls
}

// order makes calls between two writes of a stream.
func (b *barrier) order(ctx context.Context, t target, calls []*unexported.Call) {
	nodes := []string{b.Server.Name()}
	for name, up := range b.Peers() {
		if up {
			nodes = append(nodes, name)
		}
	}
	slices.Sort(nodes)
	replicas, index := b.ask(ctx, nodes, request{t, stepHold, 0})
	replicas, _ = b.ask(ctx, replicas, request{t, stepCheckpoint, index})
	for _, c := range calls {
		c.Proceed()
	}
	if meta := unexported.MetaNode(b.Server); meta != nil {
		limited, cancel := context.WithTimeout(ctx, stepLimit)
		defer cancel()
		b.ask(limited, replicas, request{t, stepConfirm, drain(limited, meta)})
	}
	release, _ := json.Marshal(request{t, stepRelease, 0}) // cannot fail
	for _, node := range nodes {
		_ = b.System.Publish(subject(node), release) // a hold also ends by itself
	}
}

// ask returns the replicas that have taken a step, and the highest index that they tell.
func (b *barrier) ask(ctx context.Context, nodes []string, r request) (replicas []string, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	answers := make([]response, len(nodes))
	var all sync.WaitGroup
	for i, node := range nodes {
		all.Go(func() {
			var err error
			answers[i], err = sysreq.JSON[response](ctx, b.System, subject(node), r)
			if err != nil && !errors.Is(err, nats.ErrNoResponders) { // it has stopped, or runs an earlier release
				b.Log.Warn("an edit goes on without a node", "stream", r.Stream, "peer", node, "step", r.Step, "error", err)
			}
		})
	}
	all.Wait()
	for i, a := range answers {
		if a.Replica {
			replicas, index = append(replicas, nodes[i]), max(index, a.Index)
		}
	}
	return replicas, index
}

// drain waits until a leader has applied all its proposals. It returns the last committed index.
func drain(ctx context.Context, node server.RaftNode) uint64 {
	await.Until(ctx, poll, func() bool { return unexported.Drained(node) })
	_, committed, _ := node.Progress()
	return committed
}
