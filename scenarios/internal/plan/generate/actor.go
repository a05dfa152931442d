package generate

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file has the basic ways in which a test client talks to the server: request, publish and subscribe. It checks no
// reply. Each call becomes an operation ([history.Op]) in the run's history, which a checker later compares with a
// model of JetStream.

// requestTimeout is how long an actor waits for a reply by default.
const requestTimeout = 2 * time.Second

// An actor is a client with its own source of random numbers. The methods in this file record everything that they
// send and receive in the history. Its random numbers are not safe for concurrent use; see [actor.fork].
type actor struct {
	*world                   // the state that all actors of the run share
	env        *workload.Env // scoped to this actor's site and account, unlike world.env
	client     *workload.Client
	rand       *rand.Rand
	collision  *collisionTarget // the target that several actors race on; nil outside [actor.collide]
	scriptStep uint64           // number of the script step being run, from 1; 0 outside a script
	// timeout overrides requestTimeout for a script step, unless it is zero.
	timeout time.Duration
}

func (a *actor) answerTimeout() time.Duration { return cmp.Or(a.timeout, requestTimeout) }

// connect returns a new actor that is connected to the i-th node of scope. The actor runs no random operations by
// itself, and is closed with the workload.
func (a *actor) connect(ctx context.Context, scope workload.Scope, i int) (*actor, error) {
	e := a.env.In(scope)
	c, err := e.Connect(ctx, e.Label("guest"), i)
	if err != nil {
		return nil, err
	}
	extra := &actor{world: a.world, env: e, client: c, rand: c.RandFor(c.Name)}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.extraActors = append(a.extraActors, extra)
	return extra, nil
}

// fork returns an actor that uses client c and new random numbers seeded from a's, for use in another goroutine.
func (a *actor) fork(c *workload.Client) *actor {
	return &actor{world: a.world, env: a.env, client: c, rand: rand.New(rand.NewPCG(a.rand.Uint64(), 0))}
}

func (a *actor) conn() *nats.Conn { return a.client.JS.Conn() }

// newOp returns the history entry for an operation on m. The caller passes it to [workload.Client.Do], which runs a
// function with a timeout and records the entry with the outcome. Wire holds the message and its replies, and Prev
// the number of the script step that caused the operation, if any.
func (a *actor) newOp(kind history.Kind, m *nats.Msg) *history.Op {
	return &history.Op{Kind: kind, Target: Target, Key: m.Subject, Prev: a.scriptStep,
		Wire: &history.Wire{Account: a.env.Scope().Account, Message: recordedContent(m)}}
}

// request sends m and returns the first reply, or nil if the request failed.
func (a *actor) request(ctx context.Context, m *nats.Msg) (answer *nats.Msg) {
	op := a.newOp(history.Sent, m)
	a.client.Do(ctx, op, a.answerTimeout(), func(ctx context.Context) (err error) {
		if answer, err = a.conn().RequestMsgWithContext(ctx, m); err == nil {
			op.Wire.Answers = []history.Message{a.recordedReply(answer)}
		}
		return err
	})
	return answer
}

// pipeline sends the requests in order, without waiting for one reply before it sends the next request. It returns
// the reply to each request, or nil where none arrived.
func (a *actor) pipeline(ctx context.Context, requests []*nats.Msg) []*nats.Msg {
	answers := make([]*nats.Msg, len(requests))
	var wg sync.WaitGroup
	for i, m := range requests {
		sent := make(chan struct{})
		wg.Go(func() {
			_ = a.exchange(ctx, m, requestTimeout, func() { close(sent) }, func(answer *nats.Msg) bool {
				answers[i] = answer
				return false
			})
		})
		<-sent
	}
	wg.Wait()
	return answers
}

// requestMany sends a request that may have several replies. It passes each reply to more, until more returns false or
// the timeout expires.
func (a *actor) requestMany(ctx context.Context, m *nats.Msg, within time.Duration, more func(*nats.Msg) bool) {
	_ = a.exchange(ctx, m, within, func() {}, more)
}

// exchange is like requestMany, but calls sent once the request has been published or has failed, and returns the error
// that it records.
func (a *actor) exchange(ctx context.Context, m *nats.Msg, within time.Duration, sent func(),
	more func(*nats.Msg) bool) (failure error) {
	op := a.newOp(history.Sent, m)
	a.client.Do(ctx, op, within, func(ctx context.Context) error {
		m.Reply = a.conn().NewInbox()
		sub, err := a.conn().SubscribeSync(m.Reply)
		if err == nil {
			defer func() { _ = sub.Unsubscribe() }() // it fails only without a connection
			err = a.conn().PublishMsg(m)
		}
		sent()
		for err == nil {
			var answer *nats.Msg
			if answer, err = sub.NextMsgWithContext(ctx); err != nil {
				break
			}
			op.Wire.Answers = append(op.Wire.Answers, a.recordedReply(answer))
			if !more(answer) {
				break
			}
		}
		failure = err
		return err
	})
	return failure
}

// send publishes m and flushes the connection, without waiting for a reply.
func (a *actor) send(ctx context.Context, m *nats.Msg) {
	a.client.Do(ctx, a.newOp(history.Sent, m), a.answerTimeout(), func(ctx context.Context) error {
		if err := a.conn().PublishMsg(m); err != nil {
			return err
		}
		return a.conn().FlushWithContext(ctx)
	})
}

// subscribe calls handle with each message on subject, one at a time, until unsubscribe is called. The history
// entries of the messages and of the unsubscribe refer to the subscription through their Prev field.
func (a *actor) subscribe(ctx context.Context, subject, queue string, handle func(*nats.Msg)) (
	unsubscribe func(context.Context)) {
	var sub *nats.Subscription
	op := a.newOp(history.Subscribe, &nats.Msg{Subject: subject})
	op.Value = queue
	a.client.Do(ctx, op, a.answerTimeout(), func(ctx context.Context) (err error) {
		id := uint64(op.ID)
		sub, err = a.conn().QueueSubscribe(subject, queue, func(m *nats.Msg) {
			got := a.newOp(history.Received, m)
			got.Prev = id
			got.Wire.Reply = m.Reply
			// The message has arrived already, so there is nothing to run; Do only records it.
			a.client.Do(ctx, got, requestTimeout, func(context.Context) error { return nil })
			handle(m)
		})
		if err != nil {
			return err
		}
		return a.conn().FlushWithContext(ctx)
	})
	return func(ctx context.Context) {
		end := a.newOp(history.Unsubscribe, &nats.Msg{Subject: subject})
		end.Prev = uint64(op.ID)
		a.client.Do(ctx, end, requestTimeout, func(ctx context.Context) error {
			if err := sub.Unsubscribe(); err != nil {
				return err
			}
			return a.conn().FlushWithContext(ctx)
		})
	}
}

// recordedReply converts a reply to its form in the history. It omits the subject if that is an inbox.
func (a *actor) recordedReply(m *nats.Msg) history.Message {
	r := recordedContent(m)
	r.At = a.env.Recorder.Now()
	r.Reply = m.Reply
	if !strings.HasPrefix(m.Subject, nats.InboxPrefix) {
		r.Subject = m.Subject
	}
	return r
}

// padded returns a payload of about size bytes that ends with id. The padding is a multiple of three bytes, so that
// it encodes to whole base64 groups, which recordedContent can remove.
func padded(id string, size int) []byte {
	return append(bytes.Repeat([]byte{history.Pad}, max(0, size-len(id))/3*3), id...)
}

// recordedContent converts m's headers and payload to their form in the history, which stores only the length of any
// padding. The padding is either at the start of the payload or, in a STREAM.MSG.GET reply, at the start of the
// stored message's base64 "data" field.
func recordedContent(m *nats.Msg) history.Message {
	const storedData, threePads = `"data":"`, "Li4u" // "Li4u" is three pad bytes in base64
	data := bytes.TrimLeft(m.Data, string(history.Pad))
	r := history.Message{Header: m.Header, Data: string(data), Padding: len(m.Data) - len(data)}
	if head, rest, found := strings.Cut(r.Data, storedData+threePads); found {
		for r.Padding = 3; strings.HasPrefix(rest, threePads); r.Padding += 3 {
			rest = rest[len(threePads):]
		}
		r.Data = head + storedData + rest
	}
	return r
}
