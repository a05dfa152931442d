package syncbench

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/sut/await"
)

const (
	manyClients = 64
	capacity    = 1000 // messages of a full stream, and keys of a bucket
	warmUpOps   = 6    // of each client
)

var payload = make([]byte, 256)

// An operation returns when the cluster has confirmed it. n is its serial number.
type operation func(ctx context.Context, js jetstream.JetStream, n int) error

// A load is one row. Each of its clients waits for one operation before it begins the next.
type load struct {
	name, doc        string
	clients, streams int
	syncs            int // for which a durable operation must wait, one after the other
	config           config
	begin            func(load, context.Context, *target) (operation, error) // lasts until the context ends
}

type config = jetstream.StreamConfig

var loads = []load{
	{"publish", "publish to a stream", manyClients, 1, 1, config{Replicas: 3}, load.publishers},
	{"one-client", "the same with one client", 1, 1, 1, config{Replicas: 3}, load.publishers},
	{"full", "publish to a stream at its limit of 1,000 messages", manyClients, 1, 1,
		config{Replicas: 3, MaxMsgs: capacity}, load.publishers},
	{"kv", "overwrite one of 1,000 keys, as in a bucket", manyClients, 1, 1,
		config{Replicas: 3, MaxMsgsPerSubject: 1}, load.publishers},
	{"queue", "publish, deliver and ack a job of a work queue", manyClients, 1, 2,
		config{Replicas: 3, Retention: jetstream.WorkQueuePolicy}, load.workers},
	{"streams", "publish to one of 32 streams", manyClients, 32, 1, config{Replicas: 3}, load.publishers},
	{"watch", "create and delete the consumer of a watcher, with 8 clients", 8, 1, 2, config{Replicas: 3}, load.watchers},
	{"r1", "publish, with one replica", manyClients, 1, 1, config{}, load.publishers},
	{"r1-one-client", "one-client, with one replica", 1, 1, 1, config{}, load.publishers},
	{"r1-kv", "kv, with one replica", manyClients, 1, 1, config{MaxMsgsPerSubject: 1}, load.publishers},
	{"r1-queue", "queue, with one replica", manyClients, 1, 2, config{Retention: jetstream.WorkQueuePolicy}, load.workers},
}

// Help describes each load in a line.
func Help() string {
	var lines []string
	for _, l := range loads {
		lines = append(lines, fmt.Sprintf("  %-14s %s", l.name, l.doc))
	}
	return strings.Join(lines, "\n")
}

func (l load) stream(n int) string { return fmt.Sprint(l.name, "-", n%l.streams) }

// prepare creates the streams, and warms them up. That fills those with a limit, so that each later write evicts.
func (l load) prepare(ctx context.Context, t *target) (operation, error) {
	err := await.Each(l.streams, func(i int) error {
		c := l.config
		c.Name, c.Subjects = l.stream(i), []string{l.stream(i) + ".*"}
		return testbed.CreateStream(ctx, t.conns[0], c)
	})
	if err != nil {
		return nil, err
	}
	op, err := l.begin(l, ctx, t)
	if err != nil {
		return nil, err
	}
	each := warmUpOps
	if l.config.MaxMsgs > 0 || l.config.MaxMsgsPerSubject > 0 {
		each = capacity/l.clients + 1
	}
	return op, await.Each(l.clients, func(int) (err error) {
		for i := 0; i < each && err == nil; i++ {
			err = testbed.Retry(ctx, func(ctx context.Context) error { return t.do(ctx, op) })
		}
		return err
	})
}

// remove deletes the streams, whose upkeep would count towards the next load.
func (l load) remove(ctx context.Context, t *target) error {
	return await.Each(l.streams, func(i int) error {
		return testbed.Retry(ctx, func(ctx context.Context) error {
			if err := t.conns[0].DeleteStream(ctx, l.stream(i)); !errors.Is(err, jetstream.ErrStreamNotFound) {
				return err
			}
			return nil
		})
	})
}

func (l load) publishers(context.Context, *target) (operation, error) { return l.publish, nil }

func (l load) publish(ctx context.Context, js jetstream.JetStream, n int) error {
	key := 0
	if l.config.MaxMsgsPerSubject > 0 {
		key = n % capacity
	}
	_, err := js.Publish(ctx, fmt.Sprint(l.stream(n), ".", key), payload)
	return err
}

// workers publish a job, take any job, and wait for the answer to its ack.
func (l load) workers(ctx context.Context, t *target) (operation, error) {
	jobs := make(chan jetstream.Msg, l.clients)
	for _, js := range t.conns {
		if err := l.consume(ctx, js, jobs); err != nil {
			return nil, fmt.Errorf("start a worker: %w", err)
		}
	}
	return func(ctx context.Context, js jetstream.JetStream, n int) error {
		if err := l.publish(ctx, js, n); err != nil {
			return err
		}
		select {
		case job := <-jobs:
			return job.DoubleAck(ctx)
		case <-ctx.Done():
			return fmt.Errorf("wait for a job: %w", ctx.Err())
		}
	}, nil
}

func (l load) consume(ctx context.Context, js jetstream.JetStream, jobs chan<- jetstream.Msg) error {
	var consumer jetstream.Consumer
	err := testbed.Retry(ctx, func(ctx context.Context) (err error) {
		consumer, err = js.CreateOrUpdateConsumer(ctx, l.stream(0), jetstream.ConsumerConfig{Durable: "worker"})
		return err
	})
	if err != nil {
		return err
	}
	pulls, err := consumer.Consume(func(job jetstream.Msg) {
		select {
		case jobs <- job:
		case <-ctx.Done():
		}
	})
	if err == nil {
		context.AfterFunc(ctx, pulls.Stop)
	}
	return err
}

func (l load) watchers(context.Context, *target) (operation, error) {
	return func(ctx context.Context, js jetstream.JetStream, n int) error {
		c, err := js.CreateConsumer(ctx, l.stream(n),
			jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true})
		if err != nil {
			return err
		}
		return js.DeleteConsumer(ctx, l.stream(n), c.CachedInfo().Name)
	}, nil
}
