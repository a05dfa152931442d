package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/await"
)

const (
	readExpires = time.Second            // of a pull
	readGrace   = 4 * time.Second        // after that, until a client gives up waiting for the end of the pull
	pollPause   = 100 * time.Millisecond // after a pull with no_wait that was not filled
	pushBacklog = 1 << 14                // messages that have arrived and wait for their turn
	// backlogWait is how long [Consume] waits at its end for a consumer that delivers nothing.
	backlogWait = 5 * time.Second
	maxRefusals = 3 // of one message, without a max_deliver
)

// Consume reads a consumer as an application does, whatever its configuration is: it pulls
// or subscribes, works on each message, and answers it. It follows edits.
type Consume struct {
	Stream, Consumer string
	Target           string        // the stream in the record; "" means Stream
	Clients          int           // 0 means 3; only one reads a push consumer without a queue group
	Takes            time.Duration // the work on one message
	// Shares of the messages that get a nak, a term or no answer: at each delivery if the consumer has a
	// max_deliver, and else at the first three.
	Nak, Term, Ignore float64
	// Ephemeral is the consumer, if the first client is to create it whenever it is gone.
	Ephemeral *jetstream.ConsumerConfig
	// Batch is how many messages a pull asks for, up to the consumer's max_batch; 0 means 64, or 1 with Takes.
	Batch int
	// NoWait makes each pull return at once with the messages that are there.
	NoWait bool

	Group
	hurry   atomic.Bool // messages take no time
	stop    context.CancelFunc
	reading sync.WaitGroup
}

var _ Workload = (*Consume)(nil)

// Name implements Workload.
func (w *Consume) Name() string { return "readers of " + w.Stream + "/" + w.Consumer }

// Setup implements Workload.
func (w *Consume) Setup(ctx context.Context, e *Env) error {
	if err := w.Connect(ctx, e, "consume", cmp.Or(w.Clients, 3)); err != nil || w.Ephemeral == nil {
		return err
	}
	defer w.start(ctx) // it would expire while other clients are set up
	return w.Members[0].ensureConsumer(ctx, w.Stream, *w.Ephemeral)
}

// Run implements Workload. The clients go on reading until Drain.
func (w *Consume) Run(ctx context.Context, _ *Env) error {
	if len(w.Members) == 0 {
		return ErrNotSetUp
	}
	w.hurry.Store(false)
	w.start(ctx)
	<-ctx.Done()
	w.hurry.Store(w.Ephemeral != nil) // its Drain comes after the observers have waited for the backlog
	return nil
}

func (w *Consume) start(ctx context.Context) {
	if w.stop != nil {
		return
	}
	ctx, w.stop = context.WithCancel(context.WithoutCancel(ctx))
	for i, c := range w.Members {
		r := &reader{Consume: w, c: c, first: i == 0, slots: make(chan struct{}, acksInFlight)}
		w.reading.Go(func() { r.run(ctx) })
	}
}

// Drain implements Workload. The clients read the backlog at full speed.
func (w *Consume) Drain(ctx context.Context, _ *Env) error {
	defer w.end()
	w.hurry.Store(true)
	c, err := w.Connected()
	if err != nil {
		return err
	}
	return waitForProgress(ctx, func(ctx context.Context) (progress, error) {
		info, err := c.consumerInfo(ctx, w.Stream, w.Consumer)
		done := err == nil && info.Pending == 0 || errors.Is(err, errNoConsumer)
		return progress{done: done, at: info.Delivered.Seq, patience: backlogWait}, err
	})
}

// end lets the clients finish the messages that are on their way.
func (w *Consume) end() {
	if w.stop != nil {
		w.hurry.Store(true)
		w.stop()
		w.reading.Wait()
	}
}

// Close implements Workload.
func (w *Consume) Close() {
	w.end()
	w.Group.Close()
}

// consumerInfo is the answer of CONSUMER.INFO. nats.go would refuse some configurations, and has
// one call for push consumers and one for pull consumers.
type consumerInfo struct {
	Raw       json.RawMessage `json:"config"`
	Delivered struct {
		Seq uint64 `json:"consumer_seq"`
	} `json:"delivered"`
	AckFloor struct {
		Seq uint64 `json:"stream_seq"`
	} `json:"ack_floor"`
	Pending    uint64                 `json:"num_pending"`
	AckPending int                    `json:"num_ack_pending"`
	Paused     bool                   `json:"paused"`
	Cluster    *jetstream.ClusterInfo `json:"cluster"`
	Error      *jetstream.APIError    `json:"error"`

	config struct {
		Ack        string          `json:"ack_policy"`
		AckWait    time.Duration   `json:"ack_wait"`
		BackOff    []time.Duration `json:"backoff"`
		MaxDeliver int             `json:"max_deliver"`
		Subject    string          `json:"deliver_subject"`
		Queue      string          `json:"deliver_group"`
		MaxBatch   int             `json:"max_batch"`
		MaxExpires time.Duration   `json:"max_expires"`
		Groups     []string        `json:"priority_groups"`
	}
}

var errNoConsumer = errors.New("the consumer does not exist")

// consumerInfo asks a consumer's leader.
func (c *Client) consumerInfo(ctx context.Context, stream, name string) (info consumerInfo, err error) {
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	m, err := c.nc.RequestWithContext(ctx, c.api("CONSUMER.INFO."+stream+"."+name), nil)
	if err != nil {
		return info, err
	}
	switch err := json.Unmarshal(m.Data, &info); {
	case err != nil:
		return info, fmt.Errorf("%w: %w", ErrBadAnswer, err)
	case info.Error != nil && (info.Error.ErrorCode == jetstream.JSErrCodeConsumerNotFound ||
		info.Error.ErrorCode == jetstream.JSErrCodeStreamNotFound):
		return info, errNoConsumer
	case info.Error != nil:
		return info, info.Error
	case info.Cluster != nil && info.Cluster.Leader == "" && len(info.Cluster.Replicas) > 0:
		return info, fmt.Errorf("%s/%s has no leader", stream, name)
	}
	return info, json.Unmarshal(info.Raw, &info.config)
}

// reader is one client of a [Consume].
type reader struct {
	*Consume
	c     *Client
	first bool
	pin   string        // the server's name for this client in a priority group
	slots chan struct{} // acks in flight
	acks  sync.WaitGroup

	heard, busy atomic.Int64 // see [history.ConsumerMissed]
	lost        int64        // heard, while the reader creates its consumer again; else 0
}

// arrival is a message with what is known of its delivery when it arrives.
type arrival struct {
	*nats.Msg
	history.Delivery
}

func (r *reader) run(ctx context.Context) {
	defer r.acks.Wait()
	for ctx.Err() == nil {
		info, err := r.find(ctx)
		switch {
		case err != nil:
		case info.config.Subject == "":
			for err == nil && ctx.Err() == nil {
				err = r.pull(ctx, info)
				r.c.needs(callPull, cmp.Or(r.Target, r.Stream), err)
			}
		case r.first || info.config.Queue != "":
			err = r.subscribe(ctx, info)
		default: // a second subscriber would get every message too
			await.Sleep(ctx, readExpires)
		}
		r.c.env.Logger().Debug("consume", "client", r.c.Name, "err", err)
		await.Sleep(ctx, consumerRetry)
	}
}

// find describes the consumer. If an ephemeral one is gone, it creates it for the next call.
func (r *reader) find(ctx context.Context) (consumerInfo, error) {
	heard := r.heard.Load()
	info, err := r.c.consumerInfo(ctx, r.Stream, r.Consumer)
	r.miss(err)
	switch {
	case errors.Is(err, errNoConsumer) && r.Ephemeral != nil && r.first:
		r.lost = cmp.Or(r.lost, heard, 1)
		ctx, cancel := context.WithTimeout(ctx, APITimeout)
		defer cancel()
		_, refused := r.c.JS.CreateOrUpdateConsumer(ctx, r.Stream, *r.Ephemeral)
		r.c.needs(callCreateConsumer, cmp.Or(r.Target, r.Stream), refused)
		return info, errors.Join(err, refused)
	case err == nil && r.lost > 0:
		r.c.env.Recorder.Event(history.Event{Kind: history.ConsumerRenewed,
			Name: cmp.Or(r.Target, r.Stream) + "/" + r.Consumer, Data: map[string]any{"heard": float64(r.lost)}})
		r.heard.Store(r.lost)
		r.lost = 0
	}
	return info, err
}

// miss records that the consumer is gone, if that is the error and the reader has used it.
func (r *reader) miss(err error) {
	if errors.Is(err, errNoConsumer) && r.heard.Load() > 0 {
		r.c.env.Recorder.Event(history.Event{Kind: history.ConsumerMissed,
			Name: cmp.Or(r.Target, r.Stream) + "/" + r.Consumer,
			Data: map[string]any{"heard": float64(r.heard.Swap(0)), "busy": float64(r.busy.Load())}})
	}
}

// pullRequest is the body of CONSUMER.MSG.NEXT.
type pullRequest struct {
	Batch   int           `json:"batch"`
	Expires time.Duration `json:"expires,omitempty"`
	NoWait  bool          `json:"no_wait,omitempty"`
	Group   string        `json:"group,omitempty"`
	Pin     string        `json:"id,omitempty"`
}

func (r *reader) nextRequest(info consumerInfo) pullRequest {
	batch := cmp.Or(r.Batch, pullBatch)
	if r.takes() > 0 {
		batch = cmp.Or(r.Batch, 1)
	}
	request := pullRequest{Batch: min(batch, cmp.Or(info.config.MaxBatch, batch)), NoWait: r.NoWait, Pin: r.pin}
	if !r.NoWait { // with both, the server would wait for the first message
		request.Expires = min(readExpires, cmp.Or(info.config.MaxExpires, readExpires))
	}
	if len(info.config.Groups) > 0 {
		request.Group = info.config.Groups[0]
	}
	return request
}

// pull works on the messages of one request. A slow client first receives its whole batch, because the
// work may outlast the request.
func (r *reader) pull(ctx context.Context, info consumerInfo) error {
	request, received := r.nextRequest(info), 0
	collects := request.Batch > 1 && r.takes() > 0
	var held []arrival
	err := r.fetch(ctx, request, func(a arrival) {
		received++
		if collects {
			held = append(held, a)
		} else {
			r.work(ctx, a, info)
		}
	})
	for _, a := range held {
		r.work(ctx, a, info)
	}
	if request.NoWait && received < request.Batch {
		await.Sleep(ctx, pollPause)
	}
	return err
}

// fetch makes one request and waits for its end, also after ctx has ended: a consumer without acks
// would not deliver again what is on its way.
func (r *reader) fetch(ctx context.Context, request pullRequest, receive func(arrival)) error {
	body, _ := json.Marshal(request) // strings and numbers always encode
	sub, err := r.c.nc.SubscribeSync(r.c.nc.NewInbox())
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // it fails only without a connection
	open, cancel := r.c.opContext(ctx, request.Expires+readGrace)
	defer cancel()
	asked := r.c.env.Recorder.Now()
	if err := r.c.nc.PublishRequest(r.c.api("CONSUMER.MSG.NEXT."+r.Stream+"."+r.Consumer), sub.Subject, body); err != nil {
		return err
	}
	for range request.Batch {
		m, err := sub.NextMsgWithContext(open)
		if err != nil {
			return err
		}
		a, ok := r.arrived(m, "pull")
		if status := m.Header.Get("Status"); !ok && (status == "408" || status == "404") { // no more messages
			r.heard.Store(asked)
			return nil
		} else if !ok {
			r.pin = ""
			return fmt.Errorf("status %s: %s", status, m.Header.Get("Description"))
		}
		r.heard.Store(asked)
		a.Asked, r.pin = asked, m.Header.Get(pinHeader)
		receive(a)
	}
	return nil
}

// subscribe reads a push consumer until ctx ends, or until the consumer delivers elsewhere.
func (r *reader) subscribe(ctx context.Context, info consumerInfo) error {
	backlog := make(chan arrival, pushBacklog)
	behind := false // messages may have waited in the subscription
	sub, err := r.c.nc.QueueSubscribe(info.config.Subject, info.config.Queue, func(m *nats.Msg) {
		if a, ok := r.arrived(m, "push"); ok {
			if behind = behind || len(backlog) == cap(backlog); !behind {
				a.Asked = a.At
			}
			backlog <- a
		} else if reply := cmp.Or(m.Reply, m.Header.Get("Nats-Consumer-Stalled")); reply != "" {
			_ = r.c.nc.Publish(reply, nil) // flow control; the next heartbeat asks again
		}
	})
	if err != nil {
		return err
	}
	sub.SetClosedHandler(func(string) { close(backlog) })
	err = sub.SetPendingLimits(-1, -1)
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		for await.Sleep(ctx, readExpires) {
			asked := r.c.env.Recorder.Now()
			now, err := r.find(ctx)
			if err != nil {
				continue
			}
			r.heard.Store(asked)
			if now.config.Ack != info.config.Ack || now.config.Subject != info.config.Subject ||
				now.config.Queue != info.config.Queue {
				break
			}
		}
		if !r.c.nc.IsConnected() || sub.Drain() != nil {
			_ = sub.Unsubscribe() // nothing is on its way without a connection
		}
	})
	for a := range backlog {
		r.work(ctx, a, info)
	}
	return err
}

// arrived is false for a message that is not from the stream.
func (r *reader) arrived(m *nats.Msg, kind string) (arrival, bool) {
	md, err := m.Metadata()
	if err != nil {
		return arrival{}, false
	}
	value := r.c.valueOf(m.Header, m.Data)
	if id := headerID(m.Header); m.Header.Get(nats.MsgSize) != "" && len(m.Data) == 0 {
		if value = ""; r.c.sent(id) { // headers only
			value = id
		}
	}
	return arrival{m, history.Delivery{Client: r.c.Name, Node: r.c.nc.ConnectedServerName(), Kind: kind,
		Target: cmp.Or(r.Target, r.Stream), Consumer: r.Consumer, Key: m.Subject, Value: value, Bytes: len(m.Data),
		Seq: md.Sequence.Stream, Count: md.NumDelivered, At: r.c.env.Recorder.Now()}}, true
}

func (r *reader) takes() time.Duration {
	if r.hurry.Load() {
		return 0
	}
	return r.Takes
}

// work takes its time, and then answers the message in the background.
func (r *reader) work(ctx context.Context, a arrival, info consumerInfo) {
	for end := time.Now().Add(r.takes()); r.takes() > 0 && time.Until(end) > 0; {
		await.Sleep(context.WithoutCancel(ctx), min(time.Until(end), readExpires))
	}
	r.busy.Store(r.c.env.Recorder.Now())
	if r.Nak+r.Term+r.Ignore > 0 && !r.hurry.Load() && (info.config.MaxDeliver > 0 || a.Count <= maxRefusals) {
		x := r.c.RandFor(fmt.Sprint("answer ", r.Consumer, a.Seq)).Float64()
		a.Said = Refusals{Nak: r.Nak, Term: r.Term, Ignore: r.Ignore}.choose(x, a.Count)
	}
	if info.config.Ack == "none" || a.Said == noAnswer {
		a.Said, a.Delivery.Ack = "", history.Failed
		r.c.env.Recorder.Delivery(a.Delivery)
		return
	}
	r.slots <- struct{}{}
	r.acks.Go(func() {
		defer func() { <-r.slots }()
		ctx, cancel := r.c.opContext(ctx, opTimeout)
		defer cancel()
		_, err := r.c.nc.RequestWithContext(ctx, a.Reply, []byte(cmp.Or(answers[a.Said], "+ACK")))
		if a.Delivery.Ack, _ = classify(&history.Op{}, err); err == nil {
			a.Acked = r.c.env.Recorder.Now()
		}
		r.c.env.Recorder.Delivery(a.Delivery)
	})
}

// sent reports whether an id is one that the test clients of this run make.
func (c *Client) sent(id string) bool {
	own := c.value(0)
	return strings.HasSuffix(id, own[strings.LastIndexByte(own, '.'):])
}

// valueOf names a message in the record: by its id if a test client sent it, else by a hash. The
// record thus has no payload of the user's application.
func (c *Client) valueOf(header nats.Header, data []byte) string {
	id, _, _ := strings.Cut(string(data[:min(len(data), maxErrText)]), " ")
	switch h := headerID(header); {
	case c.sent(h) && h != id && header.Get(nats.MsgSize) == "":
		return Shorten(history.Damaged + fmt.Sprintf("header %q, payload %q", h, id))
	case c.sent(id):
		return idOf(data)
	}
	return fmt.Sprintf("%s%016x", history.Foreign, Hash(string(data)))
}
