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
	"github.com/unibus/unibus/sut/base/await"
)

// This file implements [Consume], which must be able to read any consumer that a user has configured. It therefore
// speaks the JetStream protocol directly instead of using nats.go's consumer API. Each client runs a reader, which
// fetches the consumer's configuration, pulls or subscribes accordingly, and starts over after an error.
//
// Every message is recorded as a history.Delivery, for the checkers to examine after the run. Its times are
// nanoseconds since the run began.

const (
	pullExpiry      = time.Second
	pullGracePeriod = 4 * time.Second        // how long after pullExpiry the client still waits for the pull to end
	pollPause       = 100 * time.Millisecond // pause after a no_wait pull that returned less than a full batch
	pushQueueSize   = 1 << 14                // capacity of the queue of push messages that wait to be processed
	// drainStallTimeout is how long [Consume.Drain] waits for a consumer that has stopped delivering.
	drainStallTimeout    = 5 * time.Second
	maxUnackedDeliveries = 3 // deliveries of a message that may go without an ack if there is no max_deliver
)

// Consume reads a consumer of any configuration as an application would: it pulls or subscribes, processes each
// message, and acknowledges it. It adapts when the consumer's configuration is updated.
type Consume struct {
	Stream, Consumer string
	Target           string        // the stream's name in the history; "" means Stream
	Clients          int           // 0 means 3; only one reads a push consumer without a queue group
	Takes            time.Duration // processing time per message
	// Nak, Term and Ignore are the fractions of messages that get a nak, a term or no response. They apply to every
	// delivery if the consumer has a max_deliver, and otherwise to a message's first three deliveries.
	Nak, Term, Ignore float64
	// Ephemeral, if not nil, is a configuration with which the first client creates the consumer whenever it is
	// missing.
	Ephemeral *jetstream.ConsumerConfig
	// Batch is the batch size of a pull, capped at the consumer's max_batch; 0 means 64, or 1 if Takes is set.
	Batch int
	// NoWait makes each pull return immediately with the messages that are available.
	NoWait bool

	Group                 // holds the clients, as Members
	fullSpeed atomic.Bool // skip the processing time and ack every message
	stop      context.CancelFunc
	reading   sync.WaitGroup
}

var _ Workload = (*Consume)(nil)

// Name implements Workload.
func (w *Consume) Name() string { return "readers of " + w.Stream + "/" + w.Consumer }

// target returns the stream's name in the history.
func (w *Consume) target() string { return cmp.Or(w.Target, w.Stream) }

// Setup implements Workload.
func (w *Consume) Setup(ctx context.Context, e *Env) error {
	if err := w.Connect(ctx, e, "consume", cmp.Or(w.Clients, 3)); err != nil {
		return err
	}
	if w.Ephemeral == nil {
		return nil
	}
	defer w.start(ctx) // an idle ephemeral consumer could expire while other workloads are set up
	return w.Members[0].ensureConsumer(ctx, w.Stream, *w.Ephemeral)
}

// Run implements Workload. The clients keep reading after Run returns, until Drain or Close.
func (w *Consume) Run(ctx context.Context, _ *Env) error {
	if len(w.Members) == 0 {
		return ErrNotSetUp
	}
	w.fullSpeed.Store(false)
	w.start(ctx)
	<-ctx.Done()
	w.fullSpeed.Store(w.Ephemeral != nil) // the observers wait for the backlog before this Drain is called
	return nil
}

// start starts one reader per client, unless the readers have been started before. They outlive ctx.
func (w *Consume) start(ctx context.Context) {
	if w.stop != nil {
		return
	}
	ctx, w.stop = context.WithCancel(context.WithoutCancel(ctx))
	for i, c := range w.Members {
		r := &reader{Consume: w, c: c, first: i == 0, ackSlots: make(chan struct{}, acksInFlight)}
		w.reading.Go(func() { r.run(ctx) })
	}
}

// Drain implements Workload. The clients read the backlog at full speed.
func (w *Consume) Drain(ctx context.Context, _ *Env) error {
	defer w.stopReaders()
	w.fullSpeed.Store(true)
	c, err := w.Connected()
	if err != nil {
		return err
	}
	return waitForProgress(ctx, func(ctx context.Context) (progress, error) {
		info, err := c.consumerInfo(ctx, w.Stream, w.Consumer)
		done := err == nil && info.Pending == 0 || errors.Is(err, errNoConsumer)
		return progress{done: done, position: info.Delivered.Seq, stallTimeout: drainStallTimeout}, err
	})
}

// stopReaders stops the readers, and waits until they have processed the messages in flight.
func (w *Consume) stopReaders() {
	if w.stop != nil {
		w.fullSpeed.Store(true)
		w.stop()
		w.reading.Wait()
	}
}

// Close implements Workload.
func (w *Consume) Close() {
	w.stopReaders()
	w.Group.Close()
}

// consumerInfo is the response to CONSUMER.INFO. It is decoded here because nats.go rejects some configurations and
// has separate calls for push and pull consumers.
type consumerInfo struct {
	RawConfig json.RawMessage `json:"config"`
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

	config struct { // decoded from RawConfig
		AckPolicy      string          `json:"ack_policy"`
		AckWait        time.Duration   `json:"ack_wait"`
		BackOff        []time.Duration `json:"backoff"`
		MaxDeliver     int             `json:"max_deliver"`
		DeliverSubject string          `json:"deliver_subject"`
		DeliverGroup   string          `json:"deliver_group"`
		MaxBatch       int             `json:"max_batch"`
		MaxExpires     time.Duration   `json:"max_expires"`
		Groups         []string        `json:"priority_groups"`
	}
}

var errNoConsumer = errors.New("the consumer does not exist")

// consumerInfo requests a consumer's info from the consumer leader. It returns errNoConsumer if the consumer or its
// stream does not exist.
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
	return info, json.Unmarshal(info.RawConfig, &info.config)
}

// reader is one client of a [Consume].
type reader struct {
	*Consume
	c        *Client
	first    bool          // this reader recreates an ephemeral consumer, and reads a push consumer without a queue group
	pinID    string        // the pin ID that the server gave this client in a priority group
	ackSlots chan struct{} // semaphore that limits the acks in flight
	acks     sync.WaitGroup

	// The server may delete a consumer that has been inactive. When a consumer goes missing, the reader therefore records
	// when it was last known to be active, on the history's clock. For an ephemeral consumer:
	//
	//	1s  a pull is sent, and answered  lastResponseAt = 1s
	//	9s  the consumer is not found     ConsumerMissed event; lastResponseAt = 0, savedResponseAt = 1s
	//	10s it has been created again     ConsumerRenewed event; lastResponseAt = 1s, savedResponseAt = 0
	lastResponseAt  atomic.Int64 // when the last request that the consumer answered was sent
	savedResponseAt int64        // not 0 only while the reader recreates its consumer
	busyUntil       atomic.Int64 // when the reader last finished processing a message
}

// An arrival is a received message together with its delivery record, which is completed after the ack.
type arrival struct {
	*nats.Msg
	history.Delivery
}

// run reads the consumer until ctx ends. After an error it fetches the configuration again, which may have changed.
func (r *reader) run(ctx context.Context) {
	defer r.acks.Wait()
	for ctx.Err() == nil {
		info, err := r.find(ctx)
		switch {
		case err != nil: // retry after the pause below
		case info.config.DeliverSubject == "": // a pull consumer
			for err == nil && ctx.Err() == nil {
				err = r.pull(ctx, info)
				r.c.recordCallResult(callPull, r.target(), err) // records when refusals begin and end
			}
		case r.first || info.config.DeliverGroup != "":
			err = r.subscribe(ctx, info)
		default: // a second subscriber would get every message too
			await.Sleep(ctx, pullExpiry)
		}
		r.c.env.Logger().Debug("consume", "client", r.c.Name, "err", err)
		await.Sleep(ctx, consumerRetry)
	}
}

// find returns the consumer's info. If an ephemeral consumer is missing, the first reader recreates it and still
// returns an error, so that the caller tries again.
func (r *reader) find(ctx context.Context) (consumerInfo, error) {
	lastResponseAt := r.lastResponseAt.Load() // before recordMissing resets it
	info, err := r.c.consumerInfo(ctx, r.Stream, r.Consumer)
	r.recordMissing(err)
	switch {
	case errors.Is(err, errNoConsumer) && r.Ephemeral != nil && r.first:
		const never = 1 // 0 would mean that the reader is not recreating the consumer
		if r.savedResponseAt == 0 {
			r.savedResponseAt = cmp.Or(lastResponseAt, never)
		}
		ctx, cancel := context.WithTimeout(ctx, APITimeout)
		defer cancel()
		_, createErr := r.c.JS.CreateOrUpdateConsumer(ctx, r.Stream, *r.Ephemeral)
		r.c.recordCallResult(callCreateConsumer, r.target(), createErr)
		return info, errors.Join(err, createErr)
	case err == nil && r.savedResponseAt > 0:
		r.c.env.Recorder.Event(history.Event{Kind: history.ConsumerRenewed,
			Name: r.target() + "/" + r.Consumer, Data: map[string]any{"heard": float64(r.savedResponseAt)}})
		r.lastResponseAt.Store(r.savedResponseAt)
		r.savedResponseAt = 0
	}
	return info, err
}

// recordMissing records a ConsumerMissed event if err says that the consumer does not exist although it has
// responded to this reader before.
func (r *reader) recordMissing(err error) {
	if errors.Is(err, errNoConsumer) && r.lastResponseAt.Load() > 0 {
		r.c.env.Recorder.Event(history.Event{Kind: history.ConsumerMissed,
			Name: r.target() + "/" + r.Consumer,
			Data: map[string]any{"heard": float64(r.lastResponseAt.Swap(0)), "busy": float64(r.busyUntil.Load())}})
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
	if r.processingTime() > 0 {
		batch = cmp.Or(r.Batch, 1)
	}
	request := pullRequest{Batch: min(batch, cmp.Or(info.config.MaxBatch, batch)), NoWait: r.NoWait, Pin: r.pinID}
	if !r.NoWait { // with both no_wait and expires, the server would wait for the first message
		request.Expires = min(pullExpiry, cmp.Or(info.config.MaxExpires, pullExpiry))
	}
	if len(info.config.Groups) > 0 {
		request.Group = info.config.Groups[0]
	}
	return request
}

// pull sends one pull request and processes its messages. A slow reader receives the whole batch before it
// processes any message, because the processing may outlast the request.
func (r *reader) pull(ctx context.Context, info consumerInfo) error {
	request := r.nextRequest(info)
	received := 0
	receiveFirst := request.Batch > 1 && r.processingTime() > 0
	var held []arrival
	err := r.fetch(ctx, request, func(a arrival) {
		received++
		if receiveFirst {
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

// fetch sends one pull request and passes its messages to receive. It waits for the request to finish even after
// ctx has ended, because a consumer with ack policy none would not redeliver the messages in flight.
func (r *reader) fetch(ctx context.Context, request pullRequest, receive func(arrival)) error {
	body, _ := json.Marshal(request) // strings and numbers always encode
	sub, err := r.c.nc.SubscribeSync(r.c.nc.NewInbox())
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // it fails only without a connection
	pullCtx, cancel := r.c.opContext(ctx, request.Expires+pullGracePeriod)
	defer cancel()
	sentAt := r.c.env.Recorder.Now()
	if err := r.c.nc.PublishRequest(r.c.api("CONSUMER.MSG.NEXT."+r.Stream+"."+r.Consumer), sub.Subject, body); err != nil {
		return err
	}
	pull := history.Pull{Target: r.target(), Consumer: r.Consumer, NoWait: request.NoWait,
		Expires: int64(request.Expires), Asked: sentAt}
	var gaveUp error // why the client stopped waiting, if it did
	defer func() { r.c.recordPull(pull, gaveUp) }()
	for range request.Batch {
		m, err := sub.NextMsgWithContext(pullCtx)
		if err != nil {
			gaveUp = context.Cause(pullCtx)
			return err
		}
		a, ok := r.newArrival(m, "pull")
		if !ok {
			status := m.Header.Get("Status")
			if status == "408" || status == "404" { // the pull expired, or no message was available
				r.lastResponseAt.Store(sentAt)
				return nil
			}
			r.pinID = "" // the server may have rejected the pin
			return fmt.Errorf("status %s: %s", status, m.Header.Get("Description"))
		}
		r.lastResponseAt.Store(sentAt)
		pull.Messages++
		a.Asked = sentAt // when the pull was sent
		r.pinID = m.Header.Get(pinHeader)
		receive(a)
	}
	return nil
}

// subscribe reads a push consumer until ctx ends, or until the consumer's deliver subject, queue group or ack
// policy changes.
func (r *reader) subscribe(ctx context.Context, info consumerInfo) error {
	backlog := make(chan arrival, pushQueueSize)
	fellBehind := false // once the backlog has been full, arrival times no longer show when the server delivered
	sub, err := r.c.nc.QueueSubscribe(info.config.DeliverSubject, info.config.DeliverGroup, func(m *nats.Msg) {
		if a, ok := r.newArrival(m, "push"); ok {
			fellBehind = fellBehind || len(backlog) == cap(backlog)
			if !fellBehind {
				a.Asked = a.At // there is no pull, so the arrival time stands in for the time of one
			}
			backlog <- a
		} else if reply := cmp.Or(m.Reply, m.Header.Get("Nats-Consumer-Stalled")); reply != "" {
			_ = r.c.nc.Publish(reply, nil) // flow control; if this fails, the next heartbeat asks again
		}
	})
	if err != nil {
		return err
	}
	sub.SetClosedHandler(func(string) { close(backlog) })
	err = sub.SetPendingLimits(-1, -1) // unlimited, so that nats.go drops nothing
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		r.awaitPushChange(ctx, info)
		// Ending the subscription closes backlog, and so ends the loop below.
		if !r.c.nc.IsConnected() || sub.Drain() != nil {
			_ = sub.Unsubscribe() // without a connection, there are no messages in flight to drain
		}
	})
	for a := range backlog {
		r.work(ctx, a, info)
	}
	return err
}

// awaitPushChange polls the consumer until ctx ends, or until a subscription that was made for old no longer fits.
func (r *reader) awaitPushChange(ctx context.Context, old consumerInfo) {
	for await.Sleep(ctx, pullExpiry) {
		sentAt := r.c.env.Recorder.Now()
		current, err := r.find(ctx)
		if err != nil {
			continue
		}
		r.lastResponseAt.Store(sentAt)
		if current.config.AckPolicy != old.config.AckPolicy || current.config.DeliverSubject != old.config.DeliverSubject ||
			current.config.DeliverGroup != old.config.DeliverGroup {
			return
		}
	}
}

// newArrival starts the delivery record of m. It returns false if m is a status message rather than a stream
// message.
func (r *reader) newArrival(m *nats.Msg, kind string) (arrival, bool) {
	md, err := m.Metadata()
	if err != nil {
		return arrival{}, false
	}
	value := r.c.historyValue(m.Header, m.Data)
	if headersOnly := m.Header.Get(nats.MsgSize) != "" && len(m.Data) == 0; headersOnly {
		// There is no payload, so only the ID header of a test message can identify it.
		value = ""
		if id := headerID(m.Header); r.c.isTestID(id) {
			value = id
		}
	}
	return arrival{m, history.Delivery{Client: r.c.Name, Node: r.c.nc.ConnectedServerName(), Kind: kind,
		Target: r.target(), Consumer: r.Consumer, Key: m.Subject, Value: value, Bytes: len(m.Data),
		Seq: md.Sequence.Stream, Count: md.NumDelivered, At: r.c.env.Recorder.Now()}}, true
}

// processingTime returns how long to spend on a message at present.
func (r *reader) processingTime() time.Duration {
	if r.fullSpeed.Load() {
		return 0
	}
	return r.Takes
}

// work spends the processing time on a message, and then responds to it or ignores it.
func (r *reader) work(ctx context.Context, a arrival, info consumerInfo) {
	// Sleep in short steps, so that the wait ends soon after fullSpeed is set.
	for end := time.Now().Add(r.processingTime()); r.processingTime() > 0 && time.Until(end) > 0; {
		await.Sleep(context.WithoutCancel(ctx), min(time.Until(end), pullExpiry))
	}
	r.busyUntil.Store(r.c.env.Recorder.Now())
	response := r.chooseResponse(a, info)
	if info.config.AckPolicy == "none" || response == noAnswer {
		a.Delivery.Ack = history.Failed // nothing is sent, so the message is certainly not acked
		r.c.env.Recorder.Delivery(a.Delivery)
		return
	}
	a.Said = response
	r.respond(ctx, a)
}

// chooseResponse returns "nak", "term", noAnswer, or "" for an ack.
func (r *reader) chooseResponse(a arrival, info consumerInfo) string {
	mayRefuse := info.config.MaxDeliver > 0 || a.Count <= maxUnackedDeliveries
	if r.Nak+r.Term+r.Ignore > 0 && !r.fullSpeed.Load() && mayRefuse {
		// chance depends on the message but not on the delivery, so a redelivery gets the same value.
		chance := r.c.RandFor(fmt.Sprint("answer ", r.Consumer, a.Seq)).Float64()
		return Refusals{Nak: r.Nak, Term: r.Term, Ignore: r.Ignore}.choose(chance, a.Count)
	}
	return ""
}

// respond sends the response a.Said in the background, and records the delivery once the outcome is known.
func (r *reader) respond(ctx context.Context, a arrival) {
	r.ackSlots <- struct{}{}
	r.acks.Go(func() {
		defer func() { <-r.ackSlots }()
		ctx, cancel := r.c.opContext(ctx, opTimeout)
		defer cancel()
		_, err := r.c.nc.RequestWithContext(ctx, a.Reply, []byte(cmp.Or(answers[a.Said], "+ACK")))
		a.Delivery.Ack, _ = classify(&history.Op{}, err) // whether the response succeeded, failed or is unknown
		if err == nil {
			a.Acked = r.c.env.Recorder.Now()
		}
		r.c.env.Recorder.Delivery(a.Delivery)
	})
}

// isTestID reports whether id was generated by a test client of this run. All such IDs end in a suffix that is
// derived from the run's seed.
func (c *Client) isTestID(id string) bool {
	own := c.uniqueID(0) // any of this client's IDs will do
	return strings.HasSuffix(id, own[strings.LastIndexByte(own, '.'):])
}

// historyValue returns the value that identifies a message in the history: its ID if a test client sent it, and
// otherwise a hash, so that the history never contains payloads of the user's application. A test message whose
// header and payload disagree is marked as damaged.
func (c *Client) historyValue(header nats.Header, data []byte) string {
	// A test message has its ID both in a header and as the first word of its payload. A headers-only delivery,
	// marked by nats.MsgSize, has no payload to compare.
	id, _, _ := strings.Cut(string(data[:min(len(data), maxErrText)]), " ")
	switch h := headerID(header); {
	case c.isTestID(h) && h != id && header.Get(nats.MsgSize) == "":
		return Shorten(history.Damaged + fmt.Sprintf("header %q, payload %q", h, id))
	case c.isTestID(id):
		return idOf(data)
	}
	return fmt.Sprintf("%s%016x", history.Foreign, Hash(string(data)))
}
