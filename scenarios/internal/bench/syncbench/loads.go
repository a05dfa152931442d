package syncbench

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/sut/base/await"
)

// This file defines the workloads of the sync benchmark, which measures how syncing writes to disk affects JetStream's
// speed. Each runs against a target: a three-node cluster of one of the compared servers, with a JetStream client for
// each node.

const (
	manyClients = 64
	capacity    = 1000 // message limit of the "full" stream, and number of keys in a bucket
	warmUpOps   = 6    // per client

	workerConsumer = "worker" // the durable consumer of a work queue
)

var payload = make([]byte, 256)

// operation performs one operation and returns when the cluster has confirmed it. n is a serial number.
type operation func(ctx context.Context, js jetstream.JetStream, n int) error

// load is the workload for one row of the results. Each client waits for its operation before starting the next.
type load struct {
	name, doc        string
	clients, streams int
	syncs            int // number of consecutive syncs that a durable operation must wait for; 0 for a read
	config           config
	leadersApart     bool // the stream and its consumer are led by different nodes; see placeConsumer
	// setUp sets up the load and returns its operation. Background work stops when the context ends.
	setUp func(load, context.Context, *target) (operation, error)
}

type config = jetstream.StreamConfig

var loads = []load{
	{name: "publish", doc: "publish to a stream",
		clients: manyClients, streams: 1, syncs: 1, config: config{Replicas: 3}, setUp: load.publishers},
	{name: "one-client", doc: "the same with one client",
		clients: 1, streams: 1, syncs: 1, config: config{Replicas: 3}, setUp: load.publishers},
	{name: "full", doc: "publish to a stream at its limit of 1,000 messages",
		clients: manyClients, streams: 1, syncs: 1, config: config{Replicas: 3, MaxMsgs: capacity}, setUp: load.publishers},
	{name: "kv", doc: "overwrite one of 1,000 keys, as in a bucket",
		clients: manyClients, streams: 1, syncs: 1, config: config{Replicas: 3, MaxMsgsPerSubject: 1},
		setUp: load.publishers},
	{name: "kv-get", doc: "read one of 1,000 keys with kv.Get",
		clients: manyClients, streams: 1, config: config{Replicas: 3, MaxMsgsPerSubject: 1, AllowDirect: true},
		setUp: load.readers},
	{name: "queue", doc: "publish, deliver and ack a job of a work queue; one node leads the stream and the consumer",
		clients: manyClients, streams: 1, syncs: 2, config: config{Replicas: 3, Retention: jetstream.WorkQueuePolicy},
		setUp: load.workers},
	{name: "queue-apart", doc: "the same with the two leaders on different nodes",
		clients: manyClients, streams: 1, syncs: 2, config: config{Replicas: 3, Retention: jetstream.WorkQueuePolicy},
		leadersApart: true, setUp: load.workers},
	{name: "streams", doc: "publish to one of 32 streams",
		clients: manyClients, streams: 32, syncs: 1, config: config{Replicas: 3}, setUp: load.publishers},
	{name: "watch", doc: "create and delete the consumer of a watcher, with 8 clients",
		clients: 8, streams: 1, syncs: 2, config: config{Replicas: 3}, setUp: load.watchers},
	{name: "r1", doc: "publish, with one replica",
		clients: manyClients, streams: 1, syncs: 1, config: config{Replicas: 1}, setUp: load.publishers},
	{name: "r1-one-client", doc: "one-client, with one replica",
		clients: 1, streams: 1, syncs: 1, config: config{Replicas: 1}, setUp: load.publishers},
	{name: "r1-kv", doc: "kv, with one replica",
		clients: manyClients, streams: 1, syncs: 1, config: config{Replicas: 1, MaxMsgsPerSubject: 1},
		setUp: load.publishers},
	{name: "r1-queue", doc: "queue, with one replica",
		clients: manyClients, streams: 1, syncs: 2, config: config{Replicas: 1, Retention: jetstream.WorkQueuePolicy},
		setUp: load.workers},
}

// Help returns a one-line description of each load.
func Help() string {
	var lines []string
	for _, l := range loads {
		lines = append(lines, fmt.Sprintf("  %-14s %s", l.name, l.doc))
	}
	return strings.Join(lines, "\n")
}

// isBucket reports whether the load's stream is a key-value bucket, which has the load's name.
func (l load) isBucket() bool { return l.config.AllowDirect }

func (l load) stream(n int) string {
	if l.isBucket() {
		return "KV_" + l.name
	}
	return fmt.Sprint(l.name, "-", n%l.streams)
}

// prepare creates the load's streams, warms them up, and returns the operation to measure. The warm-up fills
// streams that have a limit, so that every measured write evicts a message.
func (l load) prepare(ctx context.Context, t *target) (operation, error) {
	err := await.Each(l.streams, func(i int) error {
		c := l.config
		c.Name, c.Subjects = l.stream(i), []string{l.stream(i) + ".*"}
		if l.isBucket() {
			c.Subjects = []string{"$KV." + l.name + ".>"}
		}
		return testbed.CreateStream(ctx, t.conns[0], c)
	})
	if err != nil {
		return nil, err
	}
	op, err := l.setUp(l, ctx, t)
	if err != nil {
		return nil, err
	}
	opsPerClient := warmUpOps
	if l.config.MaxMsgs > 0 || l.config.MaxMsgsPerSubject > 0 {
		opsPerClient = capacity/l.clients + 1
	}
	return op, await.Each(l.clients, func(int) (err error) {
		for i := 0; i < opsPerClient && err == nil; i++ {
			err = testbed.Retry(ctx, func(ctx context.Context) error { return t.do(ctx, op) })
		}
		return err
	})
}

// remove deletes the load's streams, so that their background work does not count towards the next load.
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

// readers fills the bucket, and returns an operation that reads one key.
func (l load) readers(ctx context.Context, t *target) (operation, error) {
	buckets := map[jetstream.JetStream]jetstream.KeyValue{}
	for _, js := range t.conns {
		err := testbed.Retry(ctx, func(ctx context.Context) (err error) {
			buckets[js], err = js.KeyValue(ctx, l.name)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("open the bucket: %w", err)
		}
	}
	err := await.Each(l.clients, func(client int) (err error) {
		for key := client; key < capacity && err == nil; key += l.clients {
			err = testbed.Retry(ctx, func(ctx context.Context) error {
				_, err := buckets[t.conns[0]].Put(ctx, strconv.Itoa(key), payload)
				return err
			})
		}
		return err
	})
	return func(ctx context.Context, js jetstream.JetStream, n int) error {
		_, err := buckets[js].Get(ctx, strconv.Itoa(n%capacity))
		if errors.Is(err, jetstream.ErrKeyNotFound) {
			return nil // on nats-server, a lagging follower may answer
		}
		return err
	}, err
}

// workers starts consuming on each node. Its operation publishes a job, takes any delivered job, and acks that
// job, waiting for the server's confirmation.
func (l load) workers(ctx context.Context, t *target) (operation, error) {
	err := testbed.Retry(ctx, func(ctx context.Context) error { return l.placeConsumer(ctx, t) })
	if err != nil {
		return nil, fmt.Errorf("create the consumer and choose its leader: %w", err)
	}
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

// consume sends the messages of the shared durable consumer to jobs until ctx ends.
func (l load) consume(ctx context.Context, js jetstream.JetStream, jobs chan<- jetstream.Msg) error {
	var consumer jetstream.Consumer
	err := testbed.Retry(ctx, func(ctx context.Context) (err error) {
		consumer, err = js.Consumer(ctx, l.stream(0), workerConsumer)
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

// watchers returns an operation that creates and deletes an ephemeral consumer, as a key-value watcher does.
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
