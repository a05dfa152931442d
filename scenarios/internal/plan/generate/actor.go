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

// answerWithin is how long an actor waits for the answer to a request.
const answerWithin = 2 * time.Second

// An actor is one client with its own random numbers. Its methods record all that it sends and
// receives.
type actor struct {
	*world
	env    *workload.Env // in its own scope
	client *workload.Client
	rand   *rand.Rand
	focus  *focus // nil outside a collision
	step   uint64 // of a script, from 1; 0 outside of one
	// timeout takes the place of answerWithin for a step of a script.
	timeout time.Duration
}

func (a *actor) answerTimeout() time.Duration { return cmp.Or(a.timeout, answerWithin) }

// connect returns one more actor, at the i-th node of a scope. It does only what its caller asks for.
func (a *actor) connect(ctx context.Context, scope workload.Scope, i int) (*actor, error) {
	e := a.env.In(scope)
	c, err := e.Connect(ctx, e.Label("guest"), i)
	if err != nil {
		return nil, err
	}
	guest := &actor{world: a.world, env: e, client: c, rand: c.RandFor(c.Name)}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.guests = append(a.guests, guest)
	return guest, nil
}

// fork returns an actor for another goroutine.
func (a *actor) fork(c *workload.Client) *actor {
	return &actor{world: a.world, env: a.env, client: c, rand: rand.New(rand.NewPCG(a.rand.Uint64(), 0))}
}

func (a *actor) conn() *nats.Conn { return a.client.JS.Conn() }

// op begins the record of an operation.
func (a *actor) op(kind history.Kind, m *nats.Msg) *history.Op {
	return &history.Op{Kind: kind, Target: Target, Key: m.Subject, Prev: a.step,
		Wire: &history.Wire{Account: a.env.Scope().Account, Message: content(m)}}
}

// request returns the first answer, or nil.
func (a *actor) request(ctx context.Context, m *nats.Msg) (answer *nats.Msg) {
	op := a.op(history.Sent, m)
	a.client.Do(ctx, op, a.answerTimeout(), func(ctx context.Context) (err error) {
		if answer, err = a.conn().RequestMsgWithContext(ctx, m); err == nil {
			op.Wire.Answers = []history.Message{a.arrived(answer)}
		}
		return err
	})
	return answer
}

// pipeline sends requests in order without waiting for answers. It returns those, or nil for each.
func (a *actor) pipeline(ctx context.Context, requests []*nats.Msg) []*nats.Msg {
	answers := make([]*nats.Msg, len(requests))
	var wg sync.WaitGroup
	for i, m := range requests {
		sent := make(chan struct{})
		wg.Go(func() {
			_ = a.exchange(ctx, m, answerWithin, func() { close(sent) }, func(answer *nats.Msg) bool {
				answers[i] = answer
				return false
			})
		})
		<-sent
	}
	wg.Wait()
	return answers
}

// gather sends a request that has several answers. It passes each to more, until that returns false.
func (a *actor) gather(ctx context.Context, m *nats.Msg, within time.Duration, more func(*nats.Msg) bool) {
	_ = a.exchange(ctx, m, within, func() {}, more)
}

// exchange is gather, and calls sent once the request is on its way or has failed. The record has its error too.
func (a *actor) exchange(ctx context.Context, m *nats.Msg, within time.Duration, sent func(),
	more func(*nats.Msg) bool) (failure error) {
	op := a.op(history.Sent, m)
	a.client.Do(ctx, op, within, func(ctx context.Context) error {
		m.Reply = a.conn().NewInbox()
		sub, err := a.conn().SubscribeSync(m.Reply)
		if err == nil {
			defer func() { _ = sub.Unsubscribe() }() // it fails only without a connection
			err = a.conn().PublishMsg(m)
		}
		for sent(); err == nil; {
			var answer *nats.Msg
			if answer, err = sub.NextMsgWithContext(ctx); err == nil {
				if op.Wire.Answers = append(op.Wire.Answers, a.arrived(answer)); !more(answer) {
					break
				}
			}
		}
		failure = err
		return err
	})
	return failure
}

// send publishes a message that has no answer.
func (a *actor) send(ctx context.Context, m *nats.Msg) {
	a.client.Do(ctx, a.op(history.Sent, m), a.answerTimeout(), func(ctx context.Context) error {
		if err := a.conn().PublishMsg(m); err != nil {
			return err
		}
		return a.conn().FlushWithContext(ctx)
	})
}

// subscribe calls handle with each message, one at a time, until unsubscribe is called.
func (a *actor) subscribe(ctx context.Context, subject, queue string, handle func(*nats.Msg)) (
	unsubscribe func(context.Context)) {
	var sub *nats.Subscription
	op := a.op(history.Subscribe, &nats.Msg{Subject: subject})
	op.Value = queue
	a.client.Do(ctx, op, a.answerTimeout(), func(ctx context.Context) (err error) {
		id := uint64(op.ID)
		sub, err = a.conn().QueueSubscribe(subject, queue, func(m *nats.Msg) {
			got := a.op(history.Received, m)
			got.Prev, got.Wire.Reply = id, m.Reply
			a.client.Do(ctx, got, answerWithin, func(context.Context) error { return nil })
			handle(m)
		})
		if err != nil {
			return err
		}
		return a.conn().FlushWithContext(ctx)
	})
	return func(ctx context.Context) {
		end := a.op(history.Unsubscribe, &nats.Msg{Subject: subject})
		end.Prev = uint64(op.ID)
		a.client.Do(ctx, end, answerWithin, func(ctx context.Context) error {
			if err := sub.Unsubscribe(); err != nil {
				return err
			}
			return a.conn().FlushWithContext(ctx)
		})
	}
}

// arrived is the record of an answer.
func (a *actor) arrived(m *nats.Msg) history.Message {
	r := content(m)
	if r.At, r.Reply = a.env.Recorder.Now(), m.Reply; !strings.HasPrefix(m.Subject, nats.InboxPrefix) {
		r.Subject = m.Subject
	}
	return r
}

// padded returns a payload that ends with id, and has about size bytes.
func padded(id string, size int) []byte {
	return append(bytes.Repeat([]byte{history.Pad}, max(0, size-len(id))/3*3), id...)
}

// content is the record of headers and payload.
func content(m *nats.Msg) history.Message {
	const storedData, threePads = `"data":"`, "Li4u" // in base64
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
