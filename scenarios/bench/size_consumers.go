package bench

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file measures the rows "jobs" and "pending" of 'chaos bench --at-size': the CPU time and memory that consumers
// cost on membershipd and on plain nats-server.

const (
	baseJobs = 10_000
	jobBatch = 500
	// pendingHoldTime is how long the measurement continues after unacked deliveries. membershipd replicates their ack
	// waits in that time, which is part of their cost.
	pendingHoldTime = 3 * time.Second
)

// phase is one step of a queue benchmark. A phase without a name is setup, and is not reported.
type phase struct {
	name string
	run  func(queue, context.Context) error
}

// jobs measures filling a work queue and then draining it.
func (t *sizeRun) jobs(ctx context.Context) error {
	return t.phases(ctx, "jobs", jetstream.WorkQueuePolicy, phase{"publish", queue.publish}, phase{"ack", queue.ack})
}

// pending measures deliveries that are never acked.
func (t *sizeRun) pending(ctx context.Context) error {
	return t.phases(ctx, "pending", jetstream.LimitsPolicy, phase{run: queue.publish}, phase{"deliver", queue.hold})
}

// phases runs the phases in each round, and records the median CPU time and memory of each named phase. The two
// servers alternate, each time on a new cluster.
func (t *sizeRun) phases(ctx context.Context, row string, retention jetstream.RetentionPolicy, phases ...phase) error {
	if !t.wants(row) {
		return nil
	}
	builds := []cluster.Build{t.NATSServer, t.Membershipd}
	jobs := t.scaled(baseJobs)
	rounds := map[cluster.Kind][][]usage{} // by server, round and phase
	for i, b := range slices.Repeat(builds, t.Rounds) {
		t.Note("%s, round %d of %d: %s", row, i/len(builds)+1, t.Rounds, b.Kind)
		// fillSyncInterval is the default sync_interval of nats-server. Syncing each message would make filling the queue too
		// slow.
		err := t.withCluster(ctx, cluster.Spec{Build: b, Sync: fillSyncInterval}, func(s *session) error {
			q, err := s.newQueue(ctx, retention, jobs)
			if err != nil {
				return err
			}
			costs, err := q.measure(ctx, phases)
			rounds[b.Kind] = append(rounds[b.Kind], costs)
			return err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", b, err)
		}
	}
	size := humanize.Comma(int64(jobs)) + " messages"
	for i, p := range phases {
		if p.name == "" {
			continue
		}
		for _, b := range builds {
			seconds, megabytes := medians(rounds[b.Kind], i)
			// Aim is the highest acceptable ratio of membershipd to nats-server.
			t.record(Figure{Name: p.name + "-cpu", Size: size, Unit: "s", Aim: 1.05}, b.Kind, seconds)
			t.record(Figure{Name: p.name + "-memory", Size: size, Unit: "MB"}, b.Kind, megabytes)
		}
	}
	return nil
}

func medians(rounds [][]usage, phase int) (seconds, megabytes float64) {
	var times, peaks []float64
	for _, r := range rounds {
		times, peaks = append(times, r[phase].cpu.Seconds()), append(peaks, r[phase].peakMB)
	}
	return stats.SpreadOf(times).Median, stats.SpreadOf(peaks).Median
}

// queue is a stream with three replicas and one consumer. The clients connect to the stream leader and the
// consumer leader, because an extra hop through another node would cost more than the difference being measured.
type queue struct {
	*session

	jobs      int
	publisher jetstream.JetStream
	consumer  jetstream.Consumer
}

func (s *session) newQueue(ctx context.Context, retention jetstream.RetentionPolicy, jobs int) (queue, error) {
	q := queue{session: s, jobs: jobs}
	if err := s.create(ctx, jetstream.StreamConfig{Name: largeStream, Replicas: 3, Retention: retention}); err != nil {
		return q, err
	}
	leader, _, err := s.largeStreamState(ctx)
	if err != nil {
		return q, err
	}
	q.publisher = s.streams[leader] // s.streams has a JetStream client for each node
	err = pace.Until(ctx, settleIn, settleEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, settleIn/4) // a request may be lost
		defer cancel()
		// The long ack wait and the unlimited MaxAckPending let hold fetch every job exactly once without acking any.
		c, err := q.publisher.CreateOrUpdateConsumer(ctx, largeStream,
			jetstream.ConsumerConfig{Durable: "worker", AckWait: time.Hour, MaxAckPending: -1})
		if err != nil {
			return err
		}
		consumerLeader, err := s.leaderOf(c.CachedInfo().Cluster)
		if err == nil {
			q.consumer, err = s.streams[consumerLeader].Consumer(ctx, largeStream, c.CachedInfo().Name)
		}
		return err
	})
	if err != nil {
		return q, fmt.Errorf("create the consumer: %w", err)
	}
	return q, testbed.Converge(ctx, s.cluster)
}

// measure runs the phases. For each phase, it returns the CPU time used and the peak memory up to the phase's end.
func (q queue) measure(ctx context.Context, phases []phase) (costs []usage, err error) {
	ctx, cancel := context.WithTimeout(ctx, longTimeout)
	defer cancel()
	before, err := q.usage(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range phases {
		if err := p.run(q, ctx); err != nil {
			return nil, err
		}
		after, err := q.usage(ctx)
		if err != nil {
			return nil, err
		}
		costs = append(costs, usage{cpu: after.cpu - before.cpu, peakMB: after.peakMB})
		before = after
	}
	return costs, nil
}

// publish publishes all jobs, in batches of unacked, the number of publishes that a client may have in flight.
func (q queue) publish(ctx context.Context) error {
	body := make([]byte, payloadBytes)
	for sent := 0; sent < q.jobs; sent += unacked {
		err := publishAll(ctx, q.publisher, min(unacked, q.jobs-sent), func(int) (string, []byte) {
			return largeStream, body
		})
		if err != nil {
			return fmt.Errorf("publish: %w", err)
		}
	}
	return nil
}

// ack fetches and acks all jobs, and waits until the work queue is empty.
func (q queue) ack(ctx context.Context) error {
	if err := q.fetch(ctx, jetstream.Msg.Ack); err != nil {
		return err
	}
	return pace.Until(ctx, startTimeout, settleEvery, func(ctx context.Context) error {
		_, left, err := q.largeStreamState(ctx)
		if left > 0 {
			return fmt.Errorf("%d acknowledged jobs are still in the queue", left)
		}
		return err
	})
}

// hold fetches all jobs without acking them, and waits for pendingHoldTime.
func (q queue) hold(ctx context.Context) error {
	if err := q.fetch(ctx, func(jetstream.Msg) error { return nil }); err != nil {
		return err
	}
	await.Sleep(ctx, pendingHoldTime)
	return ctx.Err()
}

func (q queue) fetch(ctx context.Context, handle func(jetstream.Msg) error) error {
	for left := q.jobs; left > 0 && ctx.Err() == nil; {
		fetched, err := q.consumer.Fetch(min(left, jobBatch), jetstream.FetchMaxWait(answerIn))
		if err != nil {
			return fmt.Errorf("fetch: %w", err)
		}
		for m := range fetched.Messages() {
			if err := handle(m); err != nil {
				return err
			}
			left--
		}
		if err := fetched.Error(); err != nil {
			return fmt.Errorf("fetch, with %d messages left: %w", left, err)
		}
	}
	return ctx.Err()
}
