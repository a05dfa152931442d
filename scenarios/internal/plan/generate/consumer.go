package generate

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file has the random operations that create, change and delete consumers. Actors (test clients) run them
// concurrently and only record the replies, which are checked after the run. The actors share a cache of the consumers.
// It only steers the choice of requests, so it may be stale.
//
// The generator is divided into areas, one for each part of NATS. An operation is picked in proportion to its weight,
// and only in runs that have enabled its feature. oneOf picks one of its arguments at random, so a repeated value is
// more likely.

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
	gone           bool                    // known to be deleted, or never created
	unacked        []string                // ack subjects of unacknowledged deliveries, oldest first
	lastAckSubject string                  // of the most recent delivery
	deliveries     int                     // number of deliveries received
	pin            string                  // the Nats-Pin-Id that the server last assigned
	subscriptions  []func(context.Context) // the unsubscribe function of each push subscription
}

// consumerArea returns the consumer features with their operations, their setup, and their audit (the read-back after
// the faults).
func consumerArea() area {
	cs := &consumers{}
	add := func(a *actor, ctx context.Context, s stream) { cs.add(ctx, a, s) }
	return area{
		features: consumerFeatures(),
		operations: []operation{
			{name: "consume", feature: "consumers", weight: 45, do: cs.onConsumer((*actor).consume)},
			{name: "acknowledge", feature: "consumers", weight: 10, do: cs.onConsumer((*actor).acknowledge)},
			{name: "consumer_info", feature: "consumers", weight: 6, do: cs.onConsumer((*actor).inspectConsumer)},
			{name: "consumer_list", feature: "consumers", weight: 1, do: cs.onConsumer((*actor).listConsumers)},
			{name: "consumer_create", feature: "consumers", weight: 2, do: onRandomStream(stream.storesWithoutInterest, add)},
			{name: "consumer_create_more", feature: "consumer_delete", weight: 4, do: onRandomStream(stream.isShared, add)},
			{name: "consumer_delete", feature: "consumer_delete", weight: 3, do: cs.onConsumer((*actor).deleteConsumer)},
			{name: "consumer_recreate", feature: "consumer_recreate", weight: 3, do: cs.onConsumer((*actor).recreateConsumer)},
			{name: "consumer_update", feature: "consumer_update", weight: 5, do: cs.onConsumer((*actor).updateConsumer)},
			{name: "consumer_scale", feature: "consumer_scale", weight: 3, do: cs.onConsumer((*actor).scaleConsumer)},
			{name: "consumer_step_down", feature: "consumer_step_down", weight: 3, do: cs.onConsumer((*actor).stepDownConsumer)},
			{name: "consumer_evacuate", feature: "consumer_evacuate", weight: 2, do: cs.onConsumer((*actor).evacuateConsumer)},
			{name: "consumer_pause", feature: "pause", weight: 3, do: cs.onConsumer((*actor).pauseConsumer)},
			{name: "consumer_reset", feature: "consumer_reset", weight: 2, do: cs.onConsumer((*actor).resetConsumer)},
			{name: "consumer_unpin", feature: "pinned_client", weight: 2, do: cs.onConsumer((*actor).unpinConsumer)},
			{name: "consumer_invalid", feature: "consumer_invalid", weight: 5, do: cs.onConsumer((*actor).misuseConsumer)},
		},
		setup:   cs.setup,
		audit:   cs.audit,
		deleted: cs.streamDeleted,
	}
}

// storesWithoutInterest reports whether s is shared (not reserved by one area) and stores messages even if no consumer
// is interested in them. On an interest stream, a known bug makes the replicas diverge if a new consumer races with a
// publish, so most runs add no consumers to such streams after setup.
func (s stream) storesWithoutInterest() bool {
	return s.isShared() && s.Retention != jetstream.InterestPolicy
}

// setup gives each shared stream one to three consumers.
func (cs *consumers) setup(ctx context.Context, a *actor) error {
	for _, s := range a.allStreams() {
		count := oneOf(a, 1, 1, 2, 3) // also for a skipped stream, or stored seeds would produce other runs
		if !s.isShared() || !a.featureEnabled("consumers") {
			continue
		}
		for range count {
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

// ofStream returns the stream's consumers that are not known to be gone.
func (cs *consumers) ofStream(stream string) []*consumer {
	return cs.list(func(c *consumer) bool { return c.stream == stream && !c.gone })
}

// onConsumer returns an operation that calls do with a random consumer, or does nothing if there is none.
func (cs *consumers) onConsumer(do func(*actor, context.Context, *consumer)) func(context.Context, *actor) {
	return func(ctx context.Context, a *actor) {
		if s, ok := a.randomStream(func(s stream) bool { return len(cs.ofStream(s.Name)) > 0 }); ok {
			// Check again, because another actor may have deleted the consumers meanwhile.
			if all := cs.ofStream(s.Name); len(all) > 0 {
				do(a, ctx, pickTarget(a, all))
			}
		}
	}
}

func (cs *consumers) streamDeleted(name string) {
	for _, c := range cs.ofStream(name) {
		c.withLock(func() { c.gone = true })
	}
}

// add creates a consumer with a new name.
func (cs *consumers) add(ctx context.Context, a *actor, s stream) {
	if len(cs.ofStream(s.Name)) >= maxConsumers {
		return
	}
	c := &consumer{stream: s.Name, name: a.newName("C")}
	c.config = a.randomConsumerConfig(s, c.name)
	cs.mu.Lock()
	cs.all = append(cs.all, c) // from now on other actors race with its creation
	cs.mu.Unlock()
	if err := a.putConsumer(ctx, c, "create", c.cachedConfig()); err != nil && !isTransient(err) {
		c.withLock(func() { c.gone = true })
	}
}

// withLock calls f with c.mu held.
func (c *consumer) withLock(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *consumer) cachedConfig() (cfg jetstream.ConsumerConfig) {
	c.withLock(func() { cfg = c.config })
	return cfg
}

// subject returns the API subject for a request about c, such as CONSUMER.INFO.S1.C1 for the verb "INFO".
func (c *consumer) subject(verb string) string {
	return "CONSUMER." + verb + "." + c.stream + "." + c.name
}

// putConsumer creates or updates c, depending on action. Each request has a unique description, so that the history
// shows which configuration took effect.
func (a *actor) putConsumer(ctx context.Context, c *consumer, action string, cfg jetstream.ConsumerConfig) error {
	cfg.Description = a.uniqueID()
	err := a.api(ctx, c.subject("CREATE"), encode(consumerRequest{Stream: c.stream, Config: cfg, Action: action}))
	// After a transient error (a timeout or a temporary rejection), the request may still have taken effect.
	mayBeCreated := action == "create" && isTransient(err)
	if err == nil || mayBeCreated {
		c.withLock(func() { c.config, c.gone = cfg, false })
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
		c.withLock(func() { c.config, c.gone = info.Config, false })
	case errors.Is(err, jetstream.ErrConsumerNotFound), errors.Is(err, jetstream.ErrStreamNotFound):
		c.withLock(func() { c.gone = true })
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
		c.withLock(func() { c.gone = true })
		c.unsubscribe(ctx)
	}
}

func (a *actor) recreateConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.cachedStream(c.stream); ok {
		a.deleteConsumer(ctx, c)
		_ = a.putConsumer(ctx, c, "create", a.randomConsumerConfig(s, c.name))
	}
}

func (a *actor) updateConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.cachedStream(c.stream); ok {
		_ = a.putConsumer(ctx, c, "update", a.randomConsumerUpdate(s, c.cachedConfig()))
	}
}

func (a *actor) scaleConsumer(ctx context.Context, c *consumer) {
	if s, ok := a.cachedStream(c.stream); ok {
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
	if s, ok := a.cachedStream(c.stream); ok {
		_ = a.api(ctx, c.subject("RESET"), oneOf(a, nil, encode(map[string]uint64{"seq": a.randomSequence(s)})))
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
	if s, ok := a.cachedStream(c.stream); ok && a.oneIn(3) { // the name is taken
		_ = a.putConsumer(ctx, c, "create", a.randomConsumerConfig(s, c.name))
		return
	}
	makeInvalid := oneOf(a,
		func() { cfg.FilterSubject, cfg.FilterSubjects = "", []string{c.stream + ".>", c.stream + ".a.>"} }, // overlap
		func() { cfg.FilterSubject, cfg.FilterSubjects = c.stream+"..a", nil },                              // empty token
		func() { cfg.MaxDeliver, cfg.BackOff = 1, []time.Duration{1, 2, 3} },                                // extra delays
		func() { cfg.DeliverPolicy, cfg.OptStartSeq = jetstream.DeliverNewPolicy, 1 },                       // wrong policy
		func() { cfg.Replicas = oneOf(a, -1, 99) },
		func() { cfg.DeliverSubject = "push.*" }, // wildcard
		func() { cfg.Durable = "other" },         // differs from the name
	)
	makeInvalid()
	_ = a.putConsumer(ctx, c, "update", cfg)
}
