package generate

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// mostConsumers is how many the actors keep on one stream.
const mostConsumers = 4

// consumers is the area of consumers, with the state of one run.
type consumers struct {
	mu  sync.Mutex
	all []*consumer // that may ever have existed
}

// consumer is what the actors believe about one. Its name stays when it is created again.
type consumer struct {
	stream, name string

	mu            sync.Mutex
	config        jetstream.ConsumerConfig
	gone          bool
	held          []string                // the ack subjects of deliveries without an answer, the oldest first
	latest        string                  // the ack subject of the last delivery
	deliveries    int                     // so far
	pin           string                  // that the server gave to the actors
	subscriptions []func(context.Context) // each ends one
}

func consumerArea() area {
	cs := &consumers{}
	add := func(a *actor, ctx context.Context, s stream) { cs.add(ctx, a, s) }
	return area{
		features: consumerFeatures(),
		operations: []operation{
			{"consume", "consumers", 45, cs.onConsumer((*actor).consume)},
			{"acknowledge", "consumers", 10, cs.onConsumer((*actor).acknowledge)},
			{"consumer_info", "consumers", 6, cs.onConsumer((*actor).inspectConsumer)},
			{"consumer_list", "consumers", 1, cs.onConsumer((*actor).listConsumers)},
			{"consumer_create", "consumers", 2, onStream(stream.keepsUnwanted, add)},
			{"consumer_create_more", "consumer_delete", 4, onStream(stream.shared, add)},
			{"consumer_delete", "consumer_delete", 3, cs.onConsumer((*actor).deleteConsumer)},
			{"consumer_recreate", "consumer_recreate", 3, cs.onConsumer((*actor).recreateConsumer)},
			{"consumer_update", "consumer_update", 5, cs.onConsumer((*actor).updateConsumer)},
			{"consumer_scale", "consumer_scale", 3, cs.onConsumer((*actor).scaleConsumer)},
			{"consumer_step_down", "consumer_step_down", 3, cs.onConsumer((*actor).stepDownConsumer)},
			{"consumer_evacuate", "consumer_evacuate", 2, cs.onConsumer((*actor).evacuateConsumer)},
			{"consumer_pause", "pause", 3, cs.onConsumer((*actor).pauseConsumer)},
			{"consumer_reset", "consumer_reset", 2, cs.onConsumer((*actor).resetConsumer)},
			{"consumer_unpin", "pinned_client", 2, cs.onConsumer((*actor).unpinConsumer)},
			{"consumer_invalid", "consumer_invalid", 5, cs.onConsumer((*actor).misuseConsumer)},
		},
		setup:   cs.setup,
		audit:   cs.audit,
		deleted: cs.streamDeleted,
	}
}

// keepsUnwanted reports whether a shared stream stores messages that no consumer wants. The
// replicas of other streams diverge if a new consumer races with a publish: a known bug, which most
// runs avoid.
func (s stream) keepsUnwanted() bool { return s.shared() && s.Retention != jetstream.InterestPolicy }

func (cs *consumers) setup(ctx context.Context, a *actor) error {
	for _, s := range a.allStreams() {
		for n := among(a, 1, 1, 2, 3); n > 0 && s.shared() && a.on("consumers"); n-- {
			cs.add(ctx, a, s)
		}
	}
	return ctx.Err()
}

// list returns the consumers that fit. It calls fits with the consumer's lock.
func (cs *consumers) list(fits func(*consumer) bool) []*consumer {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(cs.all), func(c *consumer) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return !fits(c)
	})
}

func (cs *consumers) of(stream string) []*consumer {
	return cs.list(func(c *consumer) bool { return c.stream == stream && !c.gone })
}

// onConsumer makes an operation of a method that works on one consumer.
func (cs *consumers) onConsumer(do func(*actor, context.Context, *consumer)) func(context.Context, *actor) {
	return func(ctx context.Context, a *actor) {
		if s, ok := a.anyStream(func(s stream) bool { return len(cs.of(s.Name)) > 0 }); ok {
			if all := cs.of(s.Name); len(all) > 0 {
				do(a, ctx, choose(a, all))
			}
		}
	}
}

func (cs *consumers) streamDeleted(name string) {
	for _, c := range cs.of(name) {
		c.change(func() { c.gone = true })
	}
}

// add creates a consumer with a new name.
func (cs *consumers) add(ctx context.Context, a *actor, s stream) {
	if len(cs.of(s.Name)) >= mostConsumers {
		return
	}
	c := &consumer{stream: s.Name, name: a.newName("C")}
	c.config = a.drawConsumer(s, c.name)
	cs.mu.Lock()
	cs.all = append(cs.all, c) // from now on other actors race with its creation
	cs.mu.Unlock()
	if err := a.putConsumer(ctx, c, "create", c.believed()); err != nil && !transient(err) {
		c.change(func() { c.gone = true })
	}
}

func (c *consumer) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *consumer) believed() (cfg jetstream.ConsumerConfig) {
	c.change(func() { cfg = c.config })
	return cfg
}

// subject is that of a request about the consumer, given "INFO".
func (c *consumer) subject(verb string) string {
	return "CONSUMER." + verb + "." + c.stream + "." + c.name
}

// putConsumer creates or updates one. A unique description tells its configurations apart.
func (a *actor) putConsumer(ctx context.Context, c *consumer, action string, cfg jetstream.ConsumerConfig) error {
	cfg.Description = a.id()
	err := a.api(ctx, c.subject("CREATE"), encode(consumerRequest{c.stream, cfg, action}))
	if err == nil || action == "create" && transient(err) {
		c.change(func() { c.config, c.gone = cfg, false })
	}
	return err
}

type consumerRequest struct {
	Stream string                   `json:"stream_name"`
	Config jetstream.ConsumerConfig `json:"config"`
	Action string                   `json:"action"`
}

func (a *actor) consumerInfo(ctx context.Context, c *consumer) (jetstream.ConsumerInfo, error) {
	info, err := call[jetstream.ConsumerInfo](ctx, a, c.subject("INFO"), nil)
	switch {
	case err == nil:
		c.change(func() { c.config, c.gone = info.Config, false })
	case errors.Is(err, jetstream.ErrConsumerNotFound), errors.Is(err, jetstream.ErrStreamNotFound):
		c.change(func() { c.gone = true })
	}
	return info, err
}

// The record has the outcomes that the following operations ignore.

func (a *actor) inspectConsumer(ctx context.Context, c *consumer) { _, _ = a.consumerInfo(ctx, c) }

func (a *actor) listConsumers(ctx context.Context, c *consumer) {
	_ = a.api(ctx, among(a, "CONSUMER.NAMES.", "CONSUMER.LIST.")+c.stream, nil)
}

func (a *actor) deleteConsumer(ctx context.Context, c *consumer) {
	if a.api(ctx, c.subject("DELETE"), nil) == nil {
		c.change(func() { c.gone = true })
		c.unsubscribe(ctx)
	}
}

func (a *actor) recreateConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.stream(c.stream); ok {
		a.deleteConsumer(ctx, c)
		_ = a.putConsumer(ctx, c, "create", a.drawConsumer(s, c.name))
	}
}

func (a *actor) updateConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.stream(c.stream); ok {
		_ = a.putConsumer(ctx, c, "update", a.editConsumer(s, c.believed()))
	}
}

func (a *actor) scaleConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.stream(c.stream); ok {
		cfg := c.believed()
		cfg.Replicas = among(a, 0, 1, s.Replicas, 1+a.rand.IntN(max(1, s.Replicas)))
		_ = a.putConsumer(ctx, c, "update", cfg)
	}
}

func (a *actor) stepDownConsumer(ctx context.Context, c *consumer) {
	_ = a.api(ctx, c.subject("LEADER.STEPDOWN"), nil)
}

// evacuateConsumer moves one away from its leader's node.
func (a *actor) evacuateConsumer(ctx context.Context, c *consumer) {
	if info, err := a.consumerInfo(ctx, c); err == nil && info.Cluster != nil {
		_ = a.api(ctx, c.subject("PEER.EVACUATE"), encode(map[string]string{"peer": info.Cluster.Leader}))
	}
}

// pauseConsumer pauses one for a moment or until the audit, or resumes it.
func (a *actor) pauseConsumer(ctx context.Context, c *consumer) {
	var body []byte
	if d := among(a, 0, 0, 300*time.Millisecond, 2*time.Second, 24*time.Hour); d > 0 {
		body = encode(map[string]time.Time{"pause_until": time.Now().Add(d).UTC()})
	}
	_ = a.api(ctx, c.subject("PAUSE"), body)
}

// resetConsumer moves one back to its ack floor, or to any sequence.
func (a *actor) resetConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.stream(c.stream); ok {
		_ = a.api(ctx, c.subject("RESET"), among(a, nil, encode(map[string]uint64{"seq": a.sequence(s)})))
	}
}

func (a *actor) unpinConsumer(ctx context.Context, c *consumer) {
	_ = a.api(ctx, c.subject("UNPIN"), encode(map[string]string{"group": priorityGroup}))
}

// misuseConsumer sends a request that must leave the consumer as it is.
func (a *actor) misuseConsumer(ctx context.Context, c *consumer) {
	cfg := c.believed()
	if a.oneIn(2) {
		a.pull(ctx, c, among(a, pullRequest{Batch: -1, NoWait: true}, pullRequest{Expires: 1, Heartbeat: time.Hour},
			pullRequest{Group: "unknown", ID: "unknown", NoWait: true}, pullRequest{MaxBytes: 1, NoWait: true}))
		return
	}
	if s, ok := a.stream(c.stream); ok && a.oneIn(3) { // the name is taken
		_ = a.putConsumer(ctx, c, "create", a.drawConsumer(s, c.name))
		return
	}
	among(a,
		func() { cfg.FilterSubject, cfg.FilterSubjects = "", []string{c.stream + ".>", c.stream + ".a.>"} },
		func() { cfg.FilterSubject, cfg.FilterSubjects = c.stream+"..a", nil },
		func() { cfg.MaxDeliver, cfg.BackOff = 1, []time.Duration{1, 2, 3} },
		func() { cfg.DeliverPolicy, cfg.OptStartSeq = jetstream.DeliverNewPolicy, 1 },
		func() { cfg.Replicas = among(a, -1, 99) },
		func() { cfg.DeliverSubject = "push.*" },
		func() { cfg.Durable = "other" },
	)()
	_ = a.putConsumer(ctx, c, "update", cfg)
}
