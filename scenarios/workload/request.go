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
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
)

const (
	interestWithin = 5 * time.Second // for subscriptions to spread over routes, gateways and leaf links
	probeTimeout   = 250 * time.Millisecond
	probePrefix    = "probe." // of the ids of requests that are not recorded
)

// Service is requesters, and a responder at each node of a scope that echoes their requests. The
// responders share the requests by their ids, so that answers take every path: a queue group would
// answer at the nearest node.
type Service struct {
	Subject   string // of the requests; wildcards are filled in
	Clients   int
	Rate      float64 // requests a second and client, open loop
	AnswersAt string  // the cluster or node at which other connections receive the answers; "" for none
	NewInbox  bool    // each request subscribes to its answer, as 'nats request' does; not with AnswersAt

	Responders Scope  // an Account of "" is that of the requesters
	ListenOn   string // what the responders subscribe to; "" means Subject
	Queue      string // makes them a queue group; "" does not

	inbox                 string   // begins the reply subjects; the index of the client and the id follow
	waiting               sync.Map // id -> chan *nats.Msg
	receivers, responders Group
	Group
}

var _ Workload = (*Service)(nil)

// Name implements Workload.
func (w *Service) Name() string { return "requests to " + w.Subject }

// Setup implements Workload. It waits a moment until answers arrive, and goes on if none does.
func (w *Service) Setup(ctx context.Context, e *Env) error {
	w.inbox = nats.InboxPrefix + e.Label("service")
	w.Responders.Account = cmp.Or(w.Responders.Account, e.scope.Account)
	at := e.In(w.Responders)
	shares, share := len(at.Nodes()), 0
	err := w.responders.subscribe(ctx, at, "responder", shares, func(c *Client) (*nats.Subscription, error) {
		own := share
		share++
		return c.nc.QueueSubscribe(cmp.Or(w.ListenOn, w.Subject), w.Queue, func(m *nats.Msg) {
			if strings.HasPrefix(string(m.Data), w.inbox+" ") && (w.Queue != "" || shareOf(m.Data)%shares == own) {
				w.respond(c, m)
			}
		})
	})
	if err != nil {
		return err
	}
	if w.NewInbox {
		err = w.Connect(ctx, e, "requester", w.Clients)
	} else if w.AnswersAt == "" {
		err = w.subscribe(ctx, e, "requester", w.Clients, w.receiver())
	} else if err = w.Connect(ctx, e, "requester", w.Clients); err == nil {
		elsewhere := e.In(Scope{Account: e.scope.Account, At: w.AnswersAt})
		err = w.receivers.subscribe(ctx, elsewhere, "receiver", w.Clients, w.receiver())
	}
	if err == nil {
		w.awaitInterest(ctx, shares)
	}
	return err
}

// shareOf is the number at the end of a request's payload.
func shareOf(data []byte) int {
	fields := strings.Fields(string(data))
	n, _ := strconv.Atoi(fields[len(fields)-1])
	return n
}

// idIn is the id in the payload "INBOX ID NUMBER", or the start of any other payload.
func idIn(data []byte) string {
	if fields := strings.Fields(string(data)); len(fields) == 3 {
		return fields[1]
	}
	return Shorten(string(data))
}

func (w *Service) respond(c *Client, m *nats.Msg) {
	if id := idIn(m.Data); !strings.HasPrefix(id, probePrefix) {
		w.record(c, check.KindRequest, id, id)
	}
	if err := m.Respond(m.Data); err != nil {
		c.env.Logger().Debug("respond", "client", c.Name, "err", err)
	}
}

func (w *Service) record(c *Client, kind, request, payload string) {
	c.env.Recorder.Delivery(history.Delivery{Client: c.Name, Node: c.nc.ConnectedServerName(), Kind: kind,
		Target: w.Subject, Key: request, Value: payload})
}

// receiver subscribes one client after the other to the answers for the requester with its index.
// Answers are recorded also when their request has timed out.
func (w *Service) receiver() func(c *Client) (*nats.Subscription, error) {
	i := -1
	return func(c *Client) (*nats.Subscription, error) {
		i++
		return c.nc.Subscribe(w.replyTo(i, ">"), w.receive(c, i))
	}
}

// receive handles the answers for the i-th requester.
func (w *Service) receive(c *Client, i int) nats.MsgHandler {
	return func(m *nats.Msg) {
		id := strings.TrimPrefix(m.Subject, w.replyTo(i, ""))
		if !noResponders(m) && !strings.HasPrefix(id, probePrefix) {
			w.record(c, check.KindAnswer, id, idIn(m.Data))
		}
		if answer, ok := w.waiting.LoadAndDelete(id); ok {
			answer.(chan *nats.Msg) <- m
		}
	}
}

func (w *Service) replyTo(i int, id string) string { return fmt.Sprintf("%s.%d.%s", w.inbox, i, id) }

func noResponders(m *nats.Msg) bool { return len(m.Data) == 0 && m.Header.Get("Status") == "503" }

// awaitInterest returns when every responder has answered every requester, or after interestWithin.
func (w *Service) awaitInterest(ctx context.Context, shares int) {
	ctx, cancel := context.WithTimeout(ctx, interestWithin)
	defer cancel()
	for k := 0; k < len(w.Members)*shares && ctx.Err() == nil; k++ {
		_ = pace.Until(ctx, interestWithin, consumerRetry, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, probeTimeout)
			defer cancel()
			return w.ask(ctx, k/shares, probePrefix+strconv.Itoa(k), k)
		}) // the recorded requests show it
	}
}

// ask sends the n-th request of the i-th client, and waits for its answer.
func (w *Service) ask(ctx context.Context, i int, id string, n int) error {
	answer := make(chan *nats.Msg, 1)
	w.waiting.Store(id, answer)
	defer w.waiting.Delete(id)
	if c := w.Members[i]; w.NewInbox {
		inbox, err := c.nc.Subscribe(w.replyTo(i, id), w.receive(c, i))
		if err != nil {
			return err
		}
		defer func() { _ = inbox.Unsubscribe() }() // a closed connection has none
	}
	to, data := subject.Fill(w.Subject, fmt.Sprintf("p%d", i)), fmt.Appendf(nil, "%s %s %d", w.inbox, id, n)
	if err := w.Members[i].nc.PublishRequest(to, w.replyTo(i, id), data); err != nil {
		return err
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case m := <-answer:
		switch {
		case noResponders(m):
			return nats.ErrNoResponders
		case idIn(m.Data) != id:
			return fmt.Errorf("%w: another request's echo", ErrBadAnswer)
		}
		return nil
	}
}

// Run implements Workload.
func (w *Service) Run(ctx context.Context, e *Env) error {
	err := w.open(ctx, e, w.Rate, func(c *Client, i, n int) {
		op := history.Op{Kind: history.Request, Target: w.Subject, Key: w.Subject, Value: c.value(n)}
		c.Do(ctx, &op, opTimeout, func(ctx context.Context) error { return w.ask(ctx, i, op.Value, n) })
	})
	await.Sleep(context.WithoutCancel(ctx), lateWait)
	return err
}

// Close implements Workload.
func (w *Service) Close() {
	w.Group.Close()
	w.receivers.Close()
	w.responders.Close()
}
