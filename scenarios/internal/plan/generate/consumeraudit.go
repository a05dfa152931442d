package generate

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// This file audits consumers after the faults have ended. The audit checks nothing by itself. It fetches and
// acknowledges whatever each consumer still has, so that the history shows whether a message was skipped or a consumer
// is stuck. Errors are ignored, because the history has them too.

// Timing and batch size for draining a consumer in the audit.
const (
	auditPullExpiry = 200 * time.Millisecond // the expiry of a pull
	auditBatch      = 100
	auditLostAfter  = 2 * time.Second  // idle time after which no delivery or flow control reply is in flight
	auditStallAfter = 12 * time.Second // idle time that exceeds every ack wait and backoff in use
	auditLimit      = 40 * time.Second // total time, for a consumer that keeps delivering
)

// audit drains every consumer that still exists. It then waits for interest and work queue streams to remove the
// acknowledged messages, and reads the other streams with new consumers.
func (cs *consumers) audit(ctx context.Context, a *actor) error {
	all := cs.list(func(*consumer) bool { return true })
	for _, c := range all {
		c.unsubscribe(ctx)
	}
	for _, c := range all {
		if a.describeConsumer(ctx, c) {
			a.drainConsumer(ctx, c)
		}
	}
	for _, s := range a.allStreams() {
		if !s.isShared() || !a.featureEnabled("consumers") { // a stream that is not shared is reserved by another feature
			continue
		}
		// Only the history needs the reply, which shows the consumers that exist.
		_ = a.retry(ctx, func() error { return a.api(ctx, "CONSUMER.NAMES."+s.Name, nil) })
		if s.Retention != jetstream.LimitsPolicy {
			a.awaitRemovals(ctx, s)
		} else if !a.scripted { // a script must not get random consumers
			a.readWithNewConsumers(ctx, s)
		}
	}
	return ctx.Err()
}

// describeConsumer requests c's info with retries, and reports whether that succeeded.
func (a *actor) describeConsumer(ctx context.Context, c *consumer) bool {
	return a.retry(ctx, func() error {
		_, err := a.consumerInfo(ctx, c)
		return err
	}) == nil
}

// drainConsumer resumes c if it is paused, and acknowledges its deliveries until nothing is pending, the consumer
// stalls, or auditLimit is reached.
func (a *actor) drainConsumer(ctx context.Context, c *consumer) {
	defer c.unsubscribe(ctx)
	if c.cachedConfig().PauseUntil != nil {
		// A pause request without a deadline resumes the consumer.
		_ = a.retry(ctx, func() error { return a.api(ctx, c.subject("PAUSE"), nil) })
	}
	began := time.Now()
	for lastDeliveryAt := began; ctx.Err() == nil; {
		delivered := a.fetchAndAck(ctx, c)
		if delivered {
			lastDeliveryAt = time.Now()
		}
		giveUp := time.Since(lastDeliveryAt) > auditStallAfter || time.Since(began) > auditLimit
		if delivered && !giveUp {
			continue
		}
		info, err := a.consumerInfo(ctx, c)
		// After a lasting error, such as "consumer not found", info is empty and so counts as drained.
		drained := !isTransient(err) && info.NumPending == 0 && info.NumAckPending == 0
		if giveUp || drained {
			return
		}
		if err == nil && time.Since(lastDeliveryAt) > auditLostAfter && c.needsReset(info) {
			_ = a.api(ctx, c.subject("RESET"), nil) // the next round tries again
		}
		await.Sleep(ctx, auditPullExpiry+time.Since(lastDeliveryAt)/4) // back off while nothing arrives
	}
}

// needsReset reports whether the actors missed the last delivery of a consumer with the flow_control ack policy.
// Such a consumer never redelivers, so its client must reset it to its ack floor, as a sourcing stream does.
func (c *consumer) needsReset(info jetstream.ConsumerInfo) (missed bool) {
	c.withLock(func() {
		streamSeq, consumerSeq, _ := parseAckSubject(c.lastAckSubject)
		missed = streamSeq != fmt.Sprint(info.Delivered.Stream) || consumerSeq != fmt.Sprint(info.Delivered.Consumer)
	})
	return missed && info.NumAckPending > 0 && info.Config.AckPolicy == jetstream.AckFlowControlPolicy
}

// fetchAndAck fetches the messages that are available now, acknowledges the unacknowledged deliveries, and reports
// whether any new delivery arrived.
func (a *actor) fetchAndAck(ctx context.Context, c *consumer) bool {
	var before, after int
	c.withLock(func() { before = c.deliveries })
	if cfg := c.cachedConfig(); cfg.DeliverSubject == "" {
		batch := auditBatch
		if cfg.MaxAckPending > 0 { // the server would not deliver more before the acks
			batch = min(batch, cfg.MaxAckPending)
		}
		r := c.plainPull(batch, auditPullExpiry)
		r.NoWait = true
		a.pull(ctx, c, r)
	} else {
		a.listen(ctx, c)
		await.Sleep(ctx, auditPullExpiry/10) // a push consumer: give its messages time to arrive
	}
	for _, subject := range lastDeliveries(c.takeUnacked(math.MaxInt)) {
		if !a.doubleAck(ctx, &nats.Msg{Subject: subject}) {
			break
		}
	}
	c.withLock(func() { after = c.deliveries })
	return after > before
}

// lastDeliveries keeps only the last ack subject for each stream sequence. A push consumer with a short ack wait
// produces more redeliveries than the audit has time to acknowledge.
func lastDeliveries(subjects []string) (last []string) {
	seen := map[string]bool{}
	for _, subject := range slices.Backward(subjects) {
		if seq, _, ok := parseAckSubject(subject); !ok || !seen[seq] {
			seen[seq] = true
			last = append(last, subject)
		}
	}
	slices.Reverse(last)
	return last
}

// readWithNewConsumers creates a few temporary consumers with random filters and deliver policies, and records their
// pending counts and first deliveries. The checker can then tell whether the server's indexes agree with the
// stream's messages.
func (a *actor) readWithNewConsumers(ctx context.Context, s stream) {
	for range 3 {
		c := &consumer{stream: s.Name, name: a.newName("C")}
		cfg := jetstream.ConsumerConfig{Name: c.name, AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true}
		if a.versionAtLeast(v210) && a.oneIn(4) {
			a.setSeveralFilters(s, &cfg)
		} else if !a.oneIn(4) {
			a.setFilters(s, &cfg)
		}
		if !a.oneIn(3) {
			a.setDeliverPolicy(s, &cfg)
		}
		if a.putConsumer(ctx, c, "create", cfg) == nil {
			a.pull(ctx, c, pullRequest{Batch: 20, NoWait: true})
			a.inspectConsumer(ctx, c)
			a.deleteConsumer(ctx, c)
		}
	}
}

// awaitRemovals gives s a few seconds to remove acknowledged messages. It returns early if the stream is empty.
func (a *actor) awaitRemovals(ctx context.Context, s stream) {
	for pause := auditPullExpiry; pause < auditStallAfter/4; pause *= 2 { // about three seconds in all
		info, err := call[jetstream.StreamInfo](ctx, a, "STREAM.INFO."+s.Name, nil)
		emptyOrGone := !isTransient(err) && info.State.Msgs == 0
		if emptyOrGone || !await.Sleep(ctx, pause) {
			return
		}
	}
}
