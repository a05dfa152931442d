package cost

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file defines the client operations whose cost is measured. Each runs on a testCluster (cluster.go), which
// already has the streams, the bucket and the connected clients, so that their setup is not measured.

const (
	burstSize     = 64
	coreBurstSize = 500
	bucketKeys    = 16
)

var payload = make([]byte, 256)

// A work is one kind of operation, which a single client repeats. A pass is one measured series of those
// operations.
type work struct {
	name, unit      string    // unit describes one operation, for claims and step names
	count           int       // operations per pass
	do              operation // nil for the idle work
	hasVariableCost bool      // the counts depend on batching, timers or elections, so the limits are wider
	needsUsers      bool      // creates and deletes users, which the reference build may not support
}

// isIdle reports whether w measures a cluster without load. Its figures are per second instead of per operation.
func (w work) isIdle() bool { return w.do == nil }

// works lists the works in the order in which they run. The idle work must come first, because [recordedCosts.expected]
// needs its result, and the bucket must be written before it is read.
var works = []work{
	{name: "idle", unit: "an idle second", count: 1},
	{name: "publish-r1", unit: "a publish to an R1 stream", count: 120, do: publish(ordersR1, 1)},
	{name: "publish-r3", unit: "a publish to an R3 stream", count: 25, do: publish(ordersR3, 1)},
	{name: "burst-r1", unit: "a burst of 64 publishes to an R1 stream", count: 2, do: publish(ordersR1, burstSize),
		hasVariableCost: true},
	{name: "burst-r3", unit: "a burst of 64 publishes to an R3 stream", count: 2, do: publish(ordersR3, burstSize),
		hasVariableCost: true},
	{name: "job-r1", unit: "a publish, a pull and an ack on an R1 stream", count: 12, do: job(jobsR1),
		hasVariableCost: true},
	{name: "job-r3", unit: "a publish, a pull and an ack on an R3 stream", count: 3, do: job(jobsR3),
		hasVariableCost: true},
	{name: "kv-put", unit: "a put to a bucket", count: 20, do: put},
	{name: "kv-get", unit: "a get from a bucket", count: 120, do: get},
	{name: "kv-watch", unit: "a watcher that reads a bucket", count: 3, do: watch, hasVariableCost: true},
	{name: "core", unit: "a core NATS message to another node", count: 120, do: corePublish(1)},
	{name: "core-burst", unit: "a burst of 500 core NATS messages", count: 5, do: corePublish(coreBurstSize),
		hasVariableCost: true},
	{name: "connection", unit: "opening and closing a connection", count: 8, do: connection},
	{name: "consumer", unit: "creating and deleting a consumer", count: 1, do: consumer, hasVariableCost: true},
	{name: "user", unit: "adding and removing a user", count: 2, do: user, hasVariableCost: true, needsUsers: true},
}

type operation func(context.Context, *testCluster) error

// once runs the operation one time, with a timeout.
func (do operation) once(ctx context.Context, s *testCluster) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	return do(ctx, s)
}

// publish returns an operation that publishes batchSize messages asynchronously and waits for all their acks. The
// stream's name is also its subject.
func publish(stream string, batchSize int) operation {
	return func(ctx context.Context, s *testCluster) (err error) {
		acks := make([]jetstream.PubAckFuture, batchSize)
		for i := range acks {
			if acks[i], err = s.clientFor[stream].PublishAsync(stream, payload, jetstream.WithMsgID(s.newName())); err != nil {
				return err
			}
		}
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	}
}

// job returns an operation that publishes a message to a work queue, pulls it and acks it.
func job(stream string) operation {
	return func(ctx context.Context, s *testCluster) error {
		if _, err := s.clientFor[stream].Publish(ctx, stream, payload); err != nil {
			return err
		}
		m, err := s.workers[stream].Next(jetstream.FetchContext(ctx))
		if err != nil {
			return err
		}
		return m.DoubleAck(ctx)
	}
}

func put(ctx context.Context, s *testCluster) error {
	_, err := s.bucket.Put(ctx, s.nextKey(), payload)
	return err
}

func get(ctx context.Context, s *testCluster) error {
	_, err := s.bucket.Get(ctx, s.nextKey())
	return err
}

func (s *testCluster) nextKey() string { return fmt.Sprint(s.nameCounter.Add(1) % bucketKeys) }

// watch starts a watcher on the bucket, reads the current values and stops the watcher.
func watch(ctx context.Context, s *testCluster) error {
	w, err := s.bucket.WatchAll(ctx)
	if err != nil {
		return err
	}
	for entry := range w.Updates() {
		if entry == nil { // marks the end of the current values
			break
		}
	}
	return errors.Join(ctx.Err(), w.Stop())
}

// corePublish returns an operation that publishes batchSize core NATS messages and receives them on another node.
func corePublish(batchSize int) operation {
	return func(ctx context.Context, s *testCluster) error {
		for range batchSize {
			if err := s.clientFor[ordersR3].Conn().Publish(events, payload); err != nil {
				return err
			}
		}
		for range batchSize {
			if _, err := s.events.NextMsgWithContext(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func connection(ctx context.Context, s *testCluster) error { return s.connectOnce(ctx, app, s.user) }

// connectOnce connects as the given user, subscribes to an inbox and disconnects.
func (s *testCluster) connectOnce(ctx context.Context, name string, key workload.Identity) error {
	nc, err := s.dial(s.leaderNode, client.InboxPrefix(name), key)
	if err != nil {
		return err
	}
	defer nc.Close()
	if _, err := nc.SubscribeSync(nc.NewInbox()); err != nil {
		return err
	}
	return nc.FlushWithContext(ctx)
}

func consumer(ctx context.Context, s *testCluster) error {
	return s.createAndDeleteConsumer(ctx, jetstream.ConsumerConfig{Durable: s.newName()})
}

// ephemeralConsumer creates and deletes a consumer like a watcher's: in memory, with one replica.
func ephemeralConsumer(ctx context.Context, s *testCluster) error {
	return s.createAndDeleteConsumer(ctx, jetstream.ConsumerConfig{Name: s.newName(), Replicas: 1, MemoryStorage: true})
}

func (s *testCluster) createAndDeleteConsumer(ctx context.Context, config jetstream.ConsumerConfig) error {
	c, err := s.clientFor[watchedStream].CreateConsumer(ctx, watchedStream, config)
	if err != nil {
		return err
	}
	return s.clientFor[watchedStream].DeleteConsumer(ctx, watchedStream, c.CachedInfo().Name)
}

// stream returns an operation that creates a stream, publishes one message and deletes the stream.
func stream(replicas int) operation {
	return func(ctx context.Context, s *testCluster) error {
		name := s.newName()
		if _, err := s.admin.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: replicas}); err != nil {
			return err
		}
		_, err := s.admin.Publish(ctx, name, payload)
		return errors.Join(err, s.admin.DeleteStream(ctx, name))
	}
}

// user adds a user, connects as that user and deletes the user.
func user(ctx context.Context, s *testCluster) error {
	key, err := workload.NewIdentity()
	if err != nil {
		return err
	}
	name := s.newName()
	api := control.New(s.admin.Conn())
	if _, err := api.AddUser(ctx, control.UserAddRequest{Name: name, Key: key.Public(), Role: app}); err != nil {
		return err
	}
	connectErr := s.connectOnce(ctx, name, key)
	_, err = api.DeleteUser(ctx, name)
	return errors.Join(connectErr, err)
}
