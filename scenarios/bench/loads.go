package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/scenarios/workload"
	unibus "github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	payloadBytes = 128
	batch        = 500 // messages between two looks at the clock
	subscribers  = 6   // of each message, over all nodes
	ahead        = 4   // batches that a publisher may be ahead of its subscribers
	clients      = 6   // requesters, and publishers that wait for each ack
	unacked      = 256 // publishes in flight of one asynchronous publisher
	answerIn     = testbed.OpTimeout
	settleIn     = 20 * time.Second // for all nodes to know a subscription, for a stream to have a leader
	settleEvery  = 20 * time.Millisecond
)

// load uses a cluster for about d, and returns the confirmed operations a second.
type load struct {
	name, doc string
	run       func(ctx context.Context, s *session, d time.Duration) (rate float64, err error)
}

var loads = []load{
	{"core-publish", "core publish without subscribers", corePublish},
	{"core-subscribe", fmt.Sprintf("core publish to %d subscribers", subscribers), coreSubscribe},
	{"request-reply", fmt.Sprintf("request and reply over two nodes, %d at once", clients), requestReply(clients)},
	{"js-publish-sync", fmt.Sprintf("JetStream publish R3, one after the other, %d publishers", clients), streamSync},
	{"js-publish-async", fmt.Sprintf("JetStream publish R3, up to %d unacknowledged, 3 publishers", unacked), streamAsync},
}

// session is a connection to each node, and the stream of the loads.
type session struct {
	cluster cluster.Cluster
	key     nkeys.KeyPair
	conns   []*nats.Conn
	streams []jetstream.JetStream // by node
}

// route returns the URL by which clients reach a node.
type route func(cluster.Node) (string, error)

func directly(n cluster.Node) (string, error) { return n.Endpoints().Client, nil }

func connect(ctx context.Context, c cluster.Cluster, key nkeys.KeyPair, via route) (*session, error) {
	s := &session{cluster: c, key: key}
	for _, n := range c.Nodes() {
		url, err := via(n)
		if err != nil {
			s.close()
			return nil, err
		}
		conn, err := unibus.Connect(ctx, unibus.Options{
			Servers: []string{url}, Key: key, Authorities: workload.Authorities(c), Name: "bench",
		})
		if err != nil {
			s.close()
			return nil, err
		}
		s.conns = append(s.conns, conn)
		js, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(unacked))
		if err != nil {
			s.close()
			return nil, err
		}
		s.streams = append(s.streams, js)
	}
	err := pace.Until(ctx, settleIn, settleEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, settleIn/4) // a request may be lost
		defer cancel()
		_, err := s.streams[0].CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "BENCH",
			Subjects: []string{"bench.stream.*"}, Replicas: 3, Storage: jetstream.FileStorage, MaxMsgs: 20_000})
		if err == nil {
			_, err = s.streams[0].Publish(ctx, "bench.stream.0", nil)
		}
		return err
	})
	if err != nil {
		s.close()
		return nil, fmt.Errorf("create the stream: %w", err)
	}
	return s, nil
}

func (s *session) kind() cluster.Kind { return s.cluster.Spec().Build.Kind }

func (s *session) create(ctx context.Context, config jetstream.StreamConfig) error {
	return testbed.CreateStream(ctx, s.streams[0], config)
}

func (s *session) close() {
	for _, c := range s.conns {
		c.Close()
	}
}

// loop runs work in closed loops of several workers for d. It returns how often it ran a second.
func (s *session) loop(ctx context.Context, workers int, d time.Duration,
	work func(ctx context.Context, worker int) error) (float64, error) {
	done, took, err := testbed.RunWorkers(ctx, workers, d, work)
	for _, c := range s.conns {
		err = errors.Join(err, c.LastError()) // such as a refused message, which has no answer of its own
	}
	return float64(done) / took.Seconds(), err
}

// corePublish counts messages that the servers have received: they read a connection in order, so a
// PONG confirms all messages before the PING.
func corePublish(ctx context.Context, s *session, d time.Duration) (float64, error) {
	rate, err := s.loop(ctx, len(s.conns), d, func(ctx context.Context, w int) error {
		if err := publishBatch(s.conns[w], "bench.core"); err != nil {
			return err
		}
		return s.conns[w].FlushWithContext(ctx)
	})
	return batch * rate, err
}

func publishBatch(c *nats.Conn, subject string) error {
	body := make([]byte, payloadBytes)
	for range batch {
		if err := c.Publish(subject, body); err != nil {
			return err
		}
	}
	return nil
}

// coreSubscribe counts deliveries. The publisher waits for the slowest subscriber, so that none
// becomes a slow consumer.
func coreSubscribe(ctx context.Context, s *session, d time.Duration) (float64, error) {
	received := make(chan struct{}, 2*ahead*subscribers) // one for each batch of each subscriber
	var ready [subscribers]atomic.Bool
	for i := range subscribers {
		n := 0
		sub, err := s.conns[i%len(s.conns)].Subscribe("bench.fan", func(m *nats.Msg) {
			if len(m.Data) == 0 {
				ready[i].Store(true)
			} else if n++; n%batch == 0 {
				received <- struct{}{}
			}
		})
		if err != nil {
			return 0, err
		}
		defer sub.Unsubscribe() //nolint:errcheck // the connection outlives it
	}
	err := pace.Until(ctx, settleIn, settleEvery, func(context.Context) error {
		for i := range ready {
			if !ready[i].Load() {
				return errors.Join(errors.New("not all subscribers receive messages"), s.conns[0].Publish("bench.fan", nil))
			}
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	wait := func(ctx context.Context, batches int) error {
		for range batches * subscribers {
			select {
			case <-received:
			case <-ctx.Done():
				return fmt.Errorf("messages did not reach every subscriber: %w", ctx.Err())
			}
		}
		return nil
	}
	sent := 0
	rate, err := s.loop(ctx, 1, d, func(ctx context.Context, _ int) error {
		if sent++; sent > ahead {
			if err := wait(ctx, 1); err != nil {
				return err
			}
		}
		return publishBatch(s.conns[0], "bench.fan")
	})
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	return batch * subscribers * rate, errors.Join(err, wait(ctx, min(sent, ahead)))
}

func requestReply(atOnce int) func(context.Context, *session, time.Duration) (float64, error) {
	return func(ctx context.Context, s *session, d time.Duration) (float64, error) {
		return s.requests(ctx, atOnce, d)
	}
}

// requests counts answers. Requesters and responders are on different nodes.
func (s *session) requests(ctx context.Context, atOnce int, d time.Duration) (float64, error) {
	subject := func(node int) string { return fmt.Sprintf("bench.ask.%d", node%len(s.conns)) }
	for i, c := range s.conns {
		sub, err := c.Subscribe(subject(i), func(m *nats.Msg) { _ = m.Respond(m.Data) })
		if err != nil {
			return 0, err
		}
		defer sub.Unsubscribe() //nolint:errcheck // the connection outlives it
	}
	body := make([]byte, payloadBytes)
	ask := func(ctx context.Context, w int) error {
		_, err := s.conns[w%len(s.conns)].RequestWithContext(ctx, subject(w+1), body)
		return err
	}
	for w := range s.conns { // until the other nodes know the subscriptions
		err := pace.Until(ctx, settleIn, settleEvery, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second) // a request may be lost
			defer cancel()
			return ask(ctx, w)
		})
		if err != nil {
			return 0, fmt.Errorf("first request: %w", err)
		}
	}
	return s.loop(ctx, atOnce, d, ask)
}

// streamSync counts acknowledged publishes, one at a time.
func streamSync(ctx context.Context, s *session, d time.Duration) (float64, error) {
	body := make([]byte, payloadBytes)
	return s.loop(ctx, clients, d, func(ctx context.Context, w int) error {
		_, err := s.streams[w%len(s.streams)].Publish(ctx, fmt.Sprintf("bench.stream.%d", w), body)
		return err
	})
}

// streamAsync counts acknowledged publishes with many in flight.
func streamAsync(ctx context.Context, s *session, d time.Duration) (float64, error) {
	body := make([]byte, payloadBytes)
	rate, err := s.loop(ctx, len(s.streams), d, func(ctx context.Context, w int) error {
		subject := fmt.Sprintf("bench.stream.%d", w)
		return publishAll(ctx, s.streams[w], unacked, func(int) (string, []byte) { return subject, body })
	})
	return unacked * rate, err
}

// publishAll sends n messages, and then waits for their acks.
func publishAll(ctx context.Context, js jetstream.JetStream, n int, message func(i int) (string, []byte)) (err error) {
	acks := make([]jetstream.PubAckFuture, n)
	for i := range acks {
		if acks[i], err = js.PublishAsync(message(i)); err != nil {
			return err
		}
	}
	for _, a := range acks {
		select {
		case <-a.Ok():
		case err := <-a.Err():
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
