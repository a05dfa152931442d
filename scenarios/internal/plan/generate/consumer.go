package generate

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// maxConsumers is the number of consumers on a stream at which the actors stop adding more.
const maxConsumers = 4

// consumers is the state of the consumer area during one run.
type consumers struct {
	mu  sync.Mutex
	all []*consumer // every consumer that may ever have existed
}

// consumer is the actors' cached view of a consumer, with the deliveries that they have yet to acknowledge. The same
// value is reused if the consumer is deleted and created again under its name.
type consumer struct {
	stream, name string

	mu             sync.Mutex
	config         jetstream.ConsumerConfig
	gone           bool
	unacked        []string                // ack subjects of unacknowledged deliveries, oldest first
	lastAckSubject string                  // of the most recent delivery
	deliveries     int                     // number of deliveries received
	pin            string                  // the Nats-Pin-Id that the server last assigned
	subscriptions  []func(context.Context) // the unsubscribe function of each push subscription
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
			{"consumer_create", "consumers", 2, onStream(stream.storesWithoutInterest, add)},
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

// storesWithoutInterest reports whether s is shared and stores messages even if no consumer is interested in them.
// On an interest stream, a known bug makes the replicas diverge if a new consumer races with a publish, so most runs
// add no consumers to such streams after setup.
func (s stream) storesWithoutInterest() bool {
	return s.shared() && s.Retention != jetstream.InterestPolicy
}

func (cs *consumers) setup(ctx context.Context, a *actor) error {
	for _, s := range a.allStreams() {
		for n := oneOf(a, 1, 1, 2, 3); n > 0 && s.shared() && a.enabled("consumers"); n-- {
			cs.add(ctx, a, s)
		}
	}
	return ctx.Err()
}

// list returns the consumers for which fits returns true. It holds the consumer's lock while it calls fits.
func (cs *consumers) list(fits func(*consumer) bool) []*consumer {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(cs.all), func(c *consumer) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return !fits(c)
	})
}

// of returns the stream's consumers that are not known to be gone.
func (cs *consumers) of(stream string) []*consumer {
	return cs.list(func(c *consumer) bool { return c.stream == stream && !c.gone })
}

// onConsumer returns an operation that calls do with a random consumer, or does nothing if there is none.
func (cs *consumers) onConsumer(do func(*actor, context.Context, *consumer)) func(context.Context, *actor) {
	return func(ctx context.Context, a *actor) {
		if s, ok := a.anyStream(func(s stream) bool { return len(cs.of(s.Name)) > 0 }); ok {
			if all := cs.of(s.Name); len(all) > 0 {
				do(a, ctx, pickTarget(a, all))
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
	if len(cs.of(s.Name)) >= maxConsumers {
		return
	}
	c := &consumer{stream: s.Name, name: a.newName("C")}
	c.config = a.randomConsumerConfig(s, c.name)
	cs.mu.Lock()
	cs.all = append(cs.all, c) // from now on other actors race with its creation
	cs.mu.Unlock()
	if err := a.putConsumer(ctx, c, "create", c.cachedConfig()); err != nil && !transient(err) {
		c.change(func() { c.gone = true })
	}
}

// change calls f with c.mu held. It is used for reads too.
func (c *consumer) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *consumer) cachedConfig() (cfg jetstream.ConsumerConfig) {
	c.change(func() { cfg = c.config })
	return cfg
}

// subject returns the API subject for a request about c, such as CONSUMER.INFO.S1.C1 for the verb "INFO".
func (c *consumer) subject(verb string) string {
	return "CONSUMER." + verb + "." + c.stream + "." + c.name
}

// putConsumer creates or updates c, depending on action. Each request has a unique description, so that the history
// shows which configuration took effect.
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

// consumerInfo requests c's info, and updates the cache from the reply.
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

// The following operations ignore errors, because the checker finds each outcome in the history.

func (a *actor) inspectConsumer(ctx context.Context, c *consumer) { _, _ = a.consumerInfo(ctx, c) }

func (a *actor) listConsumers(ctx context.Context, c *consumer) {
	_ = a.api(ctx, oneOf(a, "CONSUMER.NAMES.", "CONSUMER.LIST.")+c.stream, nil)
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
		_ = a.putConsumer(ctx, c, "create", a.randomConsumerConfig(s, c.name))
	}
}

func (a *actor) updateConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.stream(c.stream); ok {
		_ = a.putConsumer(ctx, c, "update", a.randomConsumerUpdate(s, c.cachedConfig()))
	}
}

func (a *actor) scaleConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.stream(c.stream); ok {
		cfg := c.cachedConfig()
		cfg.Replicas = oneOf(a, 0, 1, s.Replicas, 1+a.rand.IntN(max(1, s.Replicas)))
		_ = a.putConsumer(ctx, c, "update", cfg)
	}
}

func (a *actor) stepDownConsumer(ctx context.Context, c *consumer) {
	_ = a.api(ctx, c.subject("LEADER.STEPDOWN"), nil)
}

// evacuateConsumer moves c off its leader's node.
func (a *actor) evacuateConsumer(ctx context.Context, c *consumer) {
	if info, err := a.consumerInfo(ctx, c); err == nil && info.Cluster != nil {
		_ = a.api(ctx, c.subject("PEER.EVACUATE"), encode(map[string]string{"peer": info.Cluster.Leader}))
	}
}

// pauseConsumer pauses c briefly or until the audit, or resumes it.
func (a *actor) pauseConsumer(ctx context.Context, c *consumer) {
	var body []byte
	if d := oneOf(a, 0, 0, 300*time.Millisecond, 2*time.Second, 24*time.Hour); d > 0 {
		body = encode(map[string]time.Time{"pause_until": time.Now().Add(d).UTC()})
	}
	_ = a.api(ctx, c.subject("PAUSE"), body)
}

// resetConsumer resets c to its ack floor or to a random sequence.
func (a *actor) resetConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.stream(c.stream); ok {
		_ = a.api(ctx, c.subject("RESET"), oneOf(a, nil, encode(map[string]uint64{"seq": a.sequence(s)})))
	}
}

func (a *actor) unpinConsumer(ctx context.Context, c *consumer) {
	_ = a.api(ctx, c.subject("UNPIN"), encode(map[string]string{"group": priorityGroup}))
}

// misuseConsumer sends an invalid pull, creation or update, which must not change the consumer's configuration.
func (a *actor) misuseConsumer(ctx context.Context, c *consumer) {
	cfg := c.cachedConfig()
	if a.oneIn(2) {
		a.pull(ctx, c, oneOf(a, pullRequest{Batch: -1, NoWait: true}, pullRequest{Expires: 1, Heartbeat: time.Hour},
			pullRequest{Group: "unknown", ID: "unknown", NoWait: true}, pullRequest{MaxBytes: 1, NoWait: true}))
		return
	}
	if s, ok := a.stream(c.stream); ok && a.oneIn(3) { // the name is taken
		_ = a.putConsumer(ctx, c, "create", a.randomConsumerConfig(s, c.name))
		return
	}
	oneOf(a,
		func() { cfg.FilterSubject, cfg.FilterSubjects = "", []string{c.stream + ".>", c.stream + ".a.>"} },
		func() { cfg.FilterSubject, cfg.FilterSubjects = c.stream+"..a", nil },
		func() { cfg.MaxDeliver, cfg.BackOff = 1, []time.Duration{1, 2, 3} },
		func() { cfg.DeliverPolicy, cfg.OptStartSeq = jetstream.DeliverNewPolicy, 1 },
		func() { cfg.Replicas = oneOf(a, -1, 99) },
		func() { cfg.DeliverSubject = "push.*" },
		func() { cfg.Durable = "other" },
	)()
	_ = a.putConsumer(ctx, c, "update", cfg)
}
