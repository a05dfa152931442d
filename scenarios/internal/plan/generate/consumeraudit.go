package generate

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/await"
)

// The pace of the audit of a consumer.
const (
	auditPull  = 200 * time.Millisecond // the expiry of a pull
	auditBatch = 100
	auditLost  = 2 * time.Second  // without a delivery: none is on its way, and flow control has been answered
	auditStall = 12 * time.Second // without a delivery: longer than any wait that the actors draw
	auditLimit = 40 * time.Second // for a consumer that never runs dry
)

// audit describes every consumer, and then takes all that each still has.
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
		if !s.shared() || !a.on("consumers") {
			continue
		}
		_ = a.insist(ctx, func() error { return a.api(ctx, "CONSUMER.NAMES."+s.Name, nil) })
		if s.Retention != jetstream.LimitsPolicy {
			a.awaitRemovals(ctx, s)
		} else if !a.scripted {
			a.readAfresh(ctx, s)
		}
	}
	return ctx.Err()
}

// describeConsumer reports whether the consumer exists, and has answered.
func (a *actor) describeConsumer(ctx context.Context, c *consumer) bool {
	return a.insist(ctx, func() error {
		_, err := a.consumerInfo(ctx, c)
		return err
	}) == nil
}

// drainConsumer acknowledges all deliveries, until nothing is pending or the consumer stalls.
func (a *actor) drainConsumer(ctx context.Context, c *consumer) {
	defer c.unsubscribe(ctx)
	if c.believed().PauseUntil != nil {
		_ = a.insist(ctx, func() error { return a.api(ctx, c.subject("PAUSE"), nil) })
	}
	began := time.Now()
	for progress := began; ctx.Err() == nil; {
		delivered := a.takeMore(ctx, c)
		if delivered {
			progress = time.Now()
		}
		over := time.Since(progress) > auditStall || time.Since(began) > auditLimit
		if delivered && !over {
			continue
		}
		info, err := a.consumerInfo(ctx, c)
		if over || !transient(err) && info.NumPending == 0 && info.NumAckPending == 0 {
			return
		}
		if err == nil && time.Since(progress) > auditLost && c.needsReset(info) {
			_ = a.api(ctx, c.subject("RESET"), nil) // the next round tries again
		}
		await.Sleep(ctx, auditPull+time.Since(progress)/4)
	}
}

// needsReset reports whether the actors have missed the last delivery of a consumer with the ack policy
// flow_control. It never redelivers: its client must move it back to its ack floor, as a source does.
func (c *consumer) needsReset(info jetstream.ConsumerInfo) (missed bool) {
	c.change(func() {
		inStream, inConsumer, _ := sequences(c.latest)
		missed = inStream != fmt.Sprint(info.Delivered.Stream) || inConsumer != fmt.Sprint(info.Delivered.Consumer)
	})
	return missed && info.NumAckPending > 0 && info.Config.AckPolicy == jetstream.AckFlowControlPolicy
}

// takeMore acknowledges what is held or comes at once, and reports whether anything came.
func (a *actor) takeMore(ctx context.Context, c *consumer) bool {
	var before, after int
	c.change(func() { before = c.deliveries })
	if cfg := c.believed(); cfg.DeliverSubject == "" {
		r := c.plainPull(min(auditBatch, cmp.Or(max(cfg.MaxAckPending, 0), auditBatch)), auditPull)
		r.NoWait = true
		a.pull(ctx, c, r)
	} else {
		a.listen(ctx, c)
		await.Sleep(ctx, auditPull/10)
	}
	for _, subject := range lastDeliveries(c.take(math.MaxInt)) {
		if !a.confirm(ctx, &nats.Msg{Subject: subject}) {
			break
		}
	}
	c.change(func() { after = c.deliveries })
	return after > before
}

// lastDeliveries keeps the last ack subject of each message. A push consumer with a short ack wait
// leaves more redeliveries than the audit has time to confirm.
func lastDeliveries(subjects []string) (last []string) {
	seen := map[string]bool{}
	for _, subject := range slices.Backward(subjects) {
		if seq, _, ok := sequences(subject); !ok || !seen[seq] {
			seen[seq], last = true, append(last, subject)
		}
	}
	slices.Reverse(last)
	return last
}

// readAfresh compares the server's indexes with the stream: new consumers count what their filters
// and starts select, and deliver the first of it.
func (a *actor) readAfresh(ctx context.Context, s stream) {
	for range 3 {
		c := &consumer{stream: s.Name, name: a.newName("C")}
		cfg := jetstream.ConsumerConfig{Name: c.name, AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true}
		if a.since(v210) && a.oneIn(4) {
			a.drawSeveralFilters(s, &cfg)
		} else if !a.oneIn(4) {
			a.drawFilters(s, &cfg)
		}
		if !a.oneIn(3) {
			a.drawStart(s, &cfg)
		}
		if a.putConsumer(ctx, c, "create", cfg) == nil {
			a.pull(ctx, c, pullRequest{Batch: 20, NoWait: true})
			a.inspectConsumer(ctx, c)
			a.deleteConsumer(ctx, c)
		}
	}
}

// awaitRemovals gives a stream time to remove what its consumers have acknowledged.
func (a *actor) awaitRemovals(ctx context.Context, s stream) {
	for pause := auditPull; pause < auditStall/4; pause *= 2 {
		info, err := call[jetstream.StreamInfo](ctx, a, "STREAM.INFO."+s.Name, nil)
		if !transient(err) && info.State.Msgs == 0 || !await.Sleep(ctx, pause) {
			return
		}
	}
}
