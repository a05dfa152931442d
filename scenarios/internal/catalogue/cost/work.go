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

const (
	burst     = 64
	coreBurst = 500
	keys      = 16
)

var payload = make([]byte, 256)

// A work is one kind of operation, which one client repeats.
type work struct {
	name, unit string
	count      int       // operations in a pass
	do         operation // nil for none
	varies     bool      // its counts depend on batching, timers or elections
	needsUsers bool
}

// idle reports whether the work is to do nothing. Its figures are by the second, not by the operation.
func (w work) idle() bool { return w.do == nil }

// works begins with the idle cluster, whose use the others allow for. Reads follow the writes.
var works = []work{
	{name: "idle", unit: "a second without work", count: 1},
	{name: "publish-r1", unit: "a publish to one replica", count: 120, do: publish(ordersR1, 1)},
	{name: "publish-r3", unit: "a publish to three replicas", count: 25, do: publish(ordersR3, 1)},
	{name: "burst-r1", unit: "64 publishes at once to one replica", count: 2, do: publish(ordersR1, burst), varies: true},
	{name: "burst-r3", unit: "64 publishes at once to three replicas", count: 2, do: publish(ordersR3, burst),
		varies: true},
	{name: "job-r1", unit: "a publish, a pull and an ack on one replica", count: 12, do: job(jobsR1), varies: true},
	{name: "job-r3", unit: "a publish, a pull and an ack on three replicas", count: 3, do: job(jobsR3), varies: true},
	{name: "kv-put", unit: "a put to a bucket", count: 20, do: put},
	{name: "kv-get", unit: "a get from a bucket", count: 120, do: get},
	{name: "kv-watch", unit: "a watcher that reads a bucket", count: 3, do: watch, varies: true},
	{name: "core", unit: "a core message to another node", count: 120, do: broadcast(1)},
	{name: "core-burst", unit: "500 core messages at once", count: 5, do: broadcast(coreBurst), varies: true},
	{name: "connection", unit: "a connection that comes and goes", count: 8, do: connection},
	{name: "consumer", unit: "a consumer that comes and goes", count: 1, do: consumer, varies: true},
	{name: "user", unit: "a user who comes and goes", count: 2, do: user, varies: true, needsUsers: true},
}

type operation func(context.Context, *site) error

func (do operation) once(ctx context.Context, s *site) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	return do(ctx, s)
}

func publish(stream string, atOnce int) operation {
	return func(ctx context.Context, s *site) (err error) {
		acks := make([]jetstream.PubAckFuture, atOnce)
		for i := range acks {
			if acks[i], err = s.at[stream].PublishAsync(stream, payload, jetstream.WithMsgID(s.newName())); err != nil {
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

func job(stream string) operation {
	return func(ctx context.Context, s *site) error {
		if _, err := s.at[stream].Publish(ctx, stream, payload); err != nil {
			return err
		}
		m, err := s.workers[stream].Next(jetstream.FetchContext(ctx))
		if err != nil {
			return err
		}
		return m.DoubleAck(ctx)
	}
}

func put(ctx context.Context, s *site) error {
	_, err := s.bucket.Put(ctx, s.nextKey(), payload)
	return err
}

func get(ctx context.Context, s *site) error {
	_, err := s.bucket.Get(ctx, s.nextKey())
	return err
}

func (s *site) nextKey() string { return fmt.Sprint(s.names.Add(1) % keys) }

func watch(ctx context.Context, s *site) error {
	w, err := s.bucket.WatchAll(ctx)
	if err != nil {
		return err
	}
	for entry := range w.Updates() {
		if entry == nil { // follows the present values
			break
		}
	}
	return errors.Join(ctx.Err(), w.Stop())
}

func broadcast(atOnce int) operation {
	return func(ctx context.Context, s *site) error {
		for range atOnce {
			if err := s.at[ordersR3].Conn().Publish(events, payload); err != nil {
				return err
			}
		}
		for range atOnce {
			if _, err := s.events.NextMsgWithContext(ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

func connection(ctx context.Context, s *site) error { return s.visit(ctx, app, s.user) }

// visit logs in, subscribes, and leaves.
func (s *site) visit(ctx context.Context, name string, key workload.Identity) error {
	nc, err := s.dial(s.home, client.InboxPrefix(name), key)
	if err != nil {
		return err
	}
	defer nc.Close()
	if _, err := nc.SubscribeSync(nc.NewInbox()); err != nil {
		return err
	}
	return nc.FlushWithContext(ctx)
}

func consumer(ctx context.Context, s *site) error {
	return s.addAndDelete(ctx, jetstream.ConsumerConfig{Durable: s.newName()})
}

// ephemeral is the consumer of a watcher.
func ephemeral(ctx context.Context, s *site) error {
	return s.addAndDelete(ctx, jetstream.ConsumerConfig{Name: s.newName(), Replicas: 1, MemoryStorage: true})
}

func (s *site) addAndDelete(ctx context.Context, config jetstream.ConsumerConfig) error {
	c, err := s.at[watched].CreateConsumer(ctx, watched, config)
	if err != nil {
		return err
	}
	return s.at[watched].DeleteConsumer(ctx, watched, c.CachedInfo().Name)
}

func stream(replicas int) operation {
	return func(ctx context.Context, s *site) error {
		name := s.newName()
		if _, err := s.admin.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: replicas}); err != nil {
			return err
		}
		_, err := s.admin.Publish(ctx, name, payload)
		return errors.Join(err, s.admin.DeleteStream(ctx, name))
	}
}

func user(ctx context.Context, s *site) error {
	key, err := workload.NewIdentity()
	if err != nil {
		return err
	}
	name, api := s.newName(), control.New(s.admin.Conn())
	if _, err := api.AddUser(ctx, control.UserAddRequest{Name: name, Key: key.Public(), Role: app}); err != nil {
		return err
	}
	refused := s.visit(ctx, name, key)
	_, err = api.DeleteUser(ctx, name)
	return errors.Join(refused, err)
}
