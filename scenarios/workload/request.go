package workload

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/sut/base/await"
)

// This file tests core NATS request-reply during faults. It records every request, its arrival at a responder and the
// reply in the run's history, which the checkers examine afterwards.

const (
	interestTimeout = 5 * time.Second // for subscriptions to propagate over routes, gateways and leaf node connections
	probeTimeout    = 250 * time.Millisecond
	probePrefix     = "probe." // marks the IDs of warm-up requests, which are not recorded
)

// Service is a request-reply workload, with requesters and with one echoing responder on each node of a scope.
//
// By default every responder receives every request, and the request's number decides which one replies. Replies
// thus travel over every path in the cluster, whereas a queue group would reply from the nearest node. A request's
// payload is "INBOX ID NUMBER".
type Service struct {
	Subject   string // the request subject; wildcards are replaced by a token
	Clients   int
	Rate      float64 // requests per second and client, whether or not earlier ones have finished
	AnswersAt string  // the cluster or node on which separate connections receive the replies; "" for none
	NewInbox  bool    // subscribe anew for each reply, as 'nats request' does; excludes AnswersAt

	Responders Scope  // where the responders connect; an empty Account means the requesters' account
	ListenOn   string // what the responders subscribe to; "" means Subject
	Queue      string // the responders' queue group; "" for none

	inbox                 string   // reply subjects are INBOX.CLIENT.ID
	waiting               sync.Map // id -> chan *nats.Msg
	receivers, responders Group    // receivers is empty unless AnswersAt is set
	Group                          // the requesters
}

var _ Workload = (*Service)(nil)

// Name implements Workload.
func (w *Service) Name() string { return "requests to " + w.Subject }

// Setup implements Workload. It waits briefly for the first replies, but does not fail if none arrive.
func (w *Service) Setup(ctx context.Context, e *Env) error {
	w.inbox = nats.InboxPrefix + e.Label("service")
	w.Responders.Account = cmp.Or(w.Responders.Account, e.scope.Account)
	responderEnv := e.In(w.Responders)
	responders := len(responderEnv.Nodes())
	if err := w.connectResponders(ctx, responderEnv, responders); err != nil {
		return err
	}
	if err := w.connectRequesters(ctx, e); err != nil {
		return err
	}
	w.awaitInterest(ctx, responders)
	return nil
}

// connectResponders connects n responders. Without a queue group, responder i replies to the requests whose number is
// i modulo n.
func (w *Service) connectResponders(ctx context.Context, e *Env, n int) error {
	nextIndex := 0
	return w.responders.subscribe(ctx, e, "responder", n, func(c *Client) (*nats.Subscription, error) {
		index := nextIndex
		nextIndex++
		return c.nc.QueueSubscribe(cmp.Or(w.ListenOn, w.Subject), w.Queue, func(m *nats.Msg) {
			if !strings.HasPrefix(string(m.Data), w.inbox+" ") {
				return // not a request of this workload
			}
			if w.Queue != "" || requestNumber(m.Data)%n == index {
				w.respond(c, m)
			}
		})
	})
}

// connectRequesters connects the requesters and subscribes to their replies, on separate connections if AnswersAt is
// set. With NewInbox, each request subscribes by itself.
func (w *Service) connectRequesters(ctx context.Context, e *Env) error {
	if w.NewInbox {
		return w.Connect(ctx, e, "requester", w.Clients)
	}
	if w.AnswersAt == "" {
		return w.subscribe(ctx, e, "requester", w.Clients, w.receiver())
	}
	if err := w.Connect(ctx, e, "requester", w.Clients); err != nil {
		return err
	}
	elsewhere := e.In(Scope{Account: e.scope.Account, At: w.AnswersAt})
	return w.receivers.subscribe(ctx, elsewhere, "receiver", w.Clients, w.receiver())
}

// requestNumber returns the number at the end of a request's payload.
func requestNumber(data []byte) int {
	fields := strings.Fields(string(data))
	n, _ := strconv.Atoi(fields[len(fields)-1])
	return n
}

// requestID returns the ID in the payload "INBOX ID NUMBER", or the start of any other payload.
func requestID(data []byte) string {
	if fields := strings.Fields(string(data)); len(fields) == 3 {
		return fields[1]
	}
	return Shorten(string(data))
}

func (w *Service) respond(c *Client, m *nats.Msg) {
	if id := requestID(m.Data); !strings.HasPrefix(id, probePrefix) {
		w.record(c, check.KindRequest, id, id)
	}
	if err := m.Respond(m.Data); err != nil {
		c.env.Logger().Debug("respond", "client", c.Name, "err", err)
	}
}

// record records that a request or a reply has arrived. request is the ID of the request that the message belongs to,
// and payloadID is the ID that it carries. The two differ if a reply has reached another request's inbox.
func (w *Service) record(c *Client, kind, request, payloadID string) {
	c.env.Recorder.Delivery(history.Delivery{Client: c.Name, Node: c.nc.ConnectedServerName(), Kind: kind,
		Target: w.Subject, Key: request, Value: payloadID})
}

// receiver returns a function whose i-th call subscribes a client to the replies for the i-th requester.
func (w *Service) receiver() func(c *Client) (*nats.Subscription, error) {
	i := -1
	return func(c *Client) (*nats.Subscription, error) {
		i++
		return c.nc.Subscribe(w.replyTo(i, ">"), w.receive(c, i))
	}
}

// receive returns the handler of the replies for the i-th requester. It records a reply even if the request has
// already timed out.
func (w *Service) receive(c *Client, i int) nats.MsgHandler {
	return func(m *nats.Msg) {
		id := strings.TrimPrefix(m.Subject, w.replyTo(i, ""))
		if !noResponders(m) && !strings.HasPrefix(id, probePrefix) {
			w.record(c, check.KindAnswer, id, requestID(m.Data))
		}
		if answer, ok := w.waiting.LoadAndDelete(id); ok {
			answer.(chan *nats.Msg) <- m
		}
	}
}

func (w *Service) replyTo(i int, id string) string { return fmt.Sprintf("%s.%d.%s", w.inbox, i, id) }

func noResponders(m *nats.Msg) bool { return len(m.Data) == 0 && m.Header.Get("Status") == "503" }

// awaitInterest returns when every responder has replied to every requester, or after interestTimeout.
func (w *Service) awaitInterest(ctx context.Context, responders int) {
	ctx, cancel := context.WithTimeout(ctx, interestTimeout)
	defer cancel()
	// Request k goes from requester k/responders to responder k%responders.
	for k := 0; k < len(w.Members)*responders && ctx.Err() == nil; k++ {
		_ = pace.Until(ctx, interestTimeout, consumerRetry, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			return w.ask(ctx, k/responders, probePrefix+strconv.Itoa(k), k)
		}) // a path that stays broken shows up in the recorded requests
	}
}

// ask sends a request from the given requester, and waits for the reply. number selects the responder.
func (w *Service) ask(ctx context.Context, requester int, id string, number int) error {
	answer := make(chan *nats.Msg, 1)
	w.waiting.Store(id, answer)
	defer w.waiting.Delete(id)
	if c := w.Members[requester]; w.NewInbox {
		inbox, err := c.nc.Subscribe(w.replyTo(requester, id), w.receive(c, requester))
		if err != nil {
			return err
		}
		defer func() { _ = inbox.Unsubscribe() }() // fails only on a closed connection
	}
	to := subject.FillWildcards(w.Subject, fmt.Sprintf("p%d", requester))
	data := fmt.Appendf(nil, "%s %s %d", w.inbox, id, number)
	if err := w.Members[requester].nc.PublishRequest(to, w.replyTo(requester, id), data); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case m := <-answer:
		switch {
		case noResponders(m):
			return nats.ErrNoResponders
		case requestID(m.Data) != id:
			return fmt.Errorf("%w: another request's echo", ErrBadAnswer)
		}
		return nil
	}
}

// Run implements Workload.
func (w *Service) Run(ctx context.Context, e *Env) error {
	err := w.runOpenLoop(ctx, e, w.Rate, func(c *Client, requester, n int) {
		op := history.Op{Kind: history.Request, Target: w.Subject, Key: w.Subject, Value: c.uniqueID(n)}
		c.Do(ctx, &op, opTimeout, func(ctx context.Context) error { return w.ask(ctx, requester, op.Value, n) })
	})
	await.Sleep(context.WithoutCancel(ctx), lateWait) // so that late replies are still recorded
	return err
}

// Close implements Workload.
func (w *Service) Close() {
	w.Group.Close()
	w.receivers.Close()
	w.responders.Close()
}
