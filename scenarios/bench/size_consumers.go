package bench

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	usualJobs = 10_000
	jobBatch  = 500
	// afterDelivery belongs to the cost of messages that stay pending: the daemon then replicates their ack waits.
	afterDelivery = 3 * time.Second
)

// A phase is one step in the life of a queue. Without a name it is not measured.
type phase struct {
	name string
	run  func(queue, context.Context) error
}

// jobs measures a work queue that is filled, and then emptied.
func (t *trial) jobs(ctx context.Context) error {
	return t.phases(ctx, "jobs", jetstream.WorkQueuePolicy, phase{"publish", queue.publish}, phase{"ack", queue.ack})
}

// pending measures deliveries that get no ack.
func (t *trial) pending(ctx context.Context) error {
	return t.phases(ctx, "pending", jetstream.LimitsPolicy, phase{run: queue.publish}, phase{"deliver", queue.hold})
}

// phases records the medians of all rounds. The programs take turns, each time on a new cluster.
func (t *trial) phases(ctx context.Context, row string, retention jetstream.RetentionPolicy, phases ...phase) error {
	if !t.wants(row) {
		return nil
	}
	builds, jobs := []cluster.Build{t.NATSServer, t.Membershipd}, t.scaled(usualJobs)
	rounds := map[cluster.Kind][][]usage{}
	for i, b := range slices.Repeat(builds, t.Rounds) {
		t.Note("%s, round %d of %d: %s", row, i/len(builds)+1, t.Rounds, b.Kind)
		err := t.withCluster(ctx, cluster.Spec{Build: b, Sync: fillSync}, func(s *session) error {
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
			t.record(Figure{Name: p.name + "-cpu", Size: size, Unit: "s", Aim: 1.05}, b.Kind, seconds)
			t.record(Figure{Name: p.name + "-memory", Size: size, Unit: "MB"}, b.Kind, megabytes)
		}
	}
	return nil
}

func medians(rounds [][]usage, phase int) (seconds, megabytes float64) {
	var times, peaks []float64
	for _, r := range rounds {
		times, peaks = append(times, r[phase].processor.Seconds()), append(peaks, r[phase].peakMB)
	}
	return stats.SpreadOf(times).Median, stats.SpreadOf(peaks).Median
}

// A queue is a stream with three replicas and one consumer. Its clients are at the leaders, because the extra hop of
// a random node would cost more than what is being compared.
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
	leader, _, err := s.large(ctx)
	if err != nil {
		return q, err
	}
	q.publisher = s.streams[leader]
	err = pace.Until(ctx, settleIn, settleEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, settleIn/4) // a request may be lost
		defer cancel()
		c, err := q.publisher.CreateOrUpdateConsumer(ctx, largeStream,
			jetstream.ConsumerConfig{Durable: "worker", AckWait: time.Hour, MaxAckPending: -1})
		if err != nil {
			return err
		}
		i, err := s.leaderOf(c.CachedInfo().Cluster)
		if err == nil {
			q.consumer, err = s.streams[i].Consumer(ctx, largeStream, c.CachedInfo().Name)
		}
		return err
	})
	if err != nil {
		return q, fmt.Errorf("create the consumer: %w", err)
	}
	return q, testbed.Converge(ctx, s.cluster)
}

// measure returns the processor time of each phase, and the peak memory until its end.
func (q queue) measure(ctx context.Context, phases []phase) (costs []usage, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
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
		costs, before = append(costs, usage{processor: after.processor - before.processor, peakMB: after.peakMB}), after
	}
	return costs, nil
}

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

// ack ends when the work queue is empty.
func (q queue) ack(ctx context.Context) error {
	if err := q.fetch(ctx, jetstream.Msg.Ack); err != nil {
		return err
	}
	return pace.Until(ctx, startTimeout, settleEvery, func(ctx context.Context) error {
		_, left, err := q.large(ctx)
		if left > 0 {
			return fmt.Errorf("%d acknowledged jobs are still in the queue", left)
		}
		return err
	})
}

func (q queue) hold(ctx context.Context) error {
	if err := q.fetch(ctx, func(jetstream.Msg) error { return nil }); err != nil {
		return err
	}
	await.Sleep(ctx, afterDelivery)
	return ctx.Err()
}

func (q queue) fetch(ctx context.Context, each func(jetstream.Msg) error) error {
	for left := q.jobs; left > 0 && ctx.Err() == nil; {
		fetched, err := q.consumer.Fetch(min(left, jobBatch), jetstream.FetchMaxWait(answerIn))
		if err != nil {
			return fmt.Errorf("fetch: %w", err)
		}
		for m := range fetched.Messages() {
			if err := each(m); err != nil {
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
