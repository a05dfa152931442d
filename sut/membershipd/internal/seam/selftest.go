package seam

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
)

const (
	selfTestLimit = 2 * time.Minute // it takes about a second
	selfTestPoll  = 20 * time.Millisecond
	scratchHost   = "127.0.0.1"
)

// provoked are the events of a cluster without faults. Only TestServerLogsEachText covers the others.
var provoked = []Kind{RoutesListen, RouteChanges, StreamOpens, StreamOpened, StreamStarts, StreamLeads,
	ConsumerStarts, ConsumerLeads, ConsumerOrphaned}

// scratch is a cluster of two servers on loopback, with a random password.
type scratch struct {
	dir, password string
	heard         sync.Map // Kind -> true
}

// selfTest gives a scratch cluster a stream and a consumer, restarts a server, and expects the events of that.
func selfTest() error {
	if errDeleted == nil || srcConsumerWaitTime == 0 { // the linker takes a missing variable for a new one
		return fmt.Errorf("%w: %s lacks errDeletedMsg or srcConsumerWaitTime", ErrServer, server.VERSION)
	}
	dir, err := os.MkdirTemp("", "unibus-self-test-")
	if err != nil { // a container may have no other folder to write in
		dir, _ = os.MkdirTemp("/dev/shm", "unibus-self-test-")
	}
	if dir == "" {
		return fmt.Errorf("test nats-server %s: %w; set TMPDIR", server.VERSION, err)
	}
	defer os.RemoveAll(dir) //nolint:errcheck // it has no data
	ctx, cancel := context.WithTimeout(context.Background(), selfTestLimit)
	defer cancel()
	s := &scratch{dir: dir, password: rand.Text()}
	if err := s.run(ctx); err != nil {
		return fmt.Errorf("test nats-server %s: %w", server.VERSION, err)
	}
	var silent []string
	for _, t := range texts {
		if _, heard := s.heard.Load(t.kind); !heard && slices.Contains(provoked, t.kind) {
			silent = append(silent, t.format)
		}
	}
	if len(silent) > 0 {
		return fmt.Errorf("%w: %s does not log %q", ErrServer, server.VERSION, silent)
	}
	return nil
}

func (s *scratch) run(ctx context.Context) error {
	mute, err := new(net.ListenConfig).Listen(ctx, "tcp", scratchHost+":0") // also the first server needs a route
	if err != nil {
		return err
	}
	defer mute.Close() //nolint:errcheck // it has accepted nothing
	return s.with("a", mute.Addr(), func(a *server.Server) error {
		if err := s.with("b", a.ClusterAddr(), func(b *server.Server) error { return s.use(ctx, b) }); err != nil {
			return err
		}
		return s.with("b", a.ClusterAddr(), func(*server.Server) error { return nil })
	})
}

// with runs a server for as long as f takes.
func (s *scratch) with(name string, route net.Addr, f func(*server.Server) error) error {
	srv, err := server.NewServer(&server.Options{ServerName: name, Host: scratchHost, Port: server.RANDOM_PORT,
		Authorization: s.password, NoSigs: true, JetStream: true, StoreDir: filepath.Join(s.dir, name),
		Routes: []*url.URL{{Scheme: "nats", User: url.UserPassword("route", s.password), Host: route.String()}},
		Cluster: server.ClusterOpts{Name: "self-test", Host: scratchHost, Port: server.RANDOM_PORT,
			Username: "route", Password: s.password}})
	if err != nil {
		return err
	}
	events := NewEvents(slog.New(slog.DiscardHandler))
	for _, kind := range provoked {
		events.On(kind, func(Event) { s.heard.Store(kind, true) })
	}
	if err := events.Attach(srv, false); err != nil {
		return err
	}
	srv.Start()
	defer srv.WaitForShutdown()
	defer srv.Shutdown()
	meta := MetaNode(srv)
	if meta == nil || !srv.ReadyForConnections(selfTestLimit) {
		return errors.New("a scratch server does not start")
	}
	events.Cues.Around(meta, func(NewConsumer) (before, after func()) {
		return func() { s.heard.Store(ConsumerOrphaned, true) }, nil
	})
	return f(srv)
}

// use creates a stream and a consumer on both servers.
func (s *scratch) use(ctx context.Context, srv *server.Server) error {
	if err := Intercept(srv, server.JSApiStreamCreate, (*Call).Proceed); err != nil {
		return err
	}
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Token(s.password), nats.Timeout(selfTestLimit))
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := nc.JetStream(nats.MaxWait(time.Second))
	if err != nil {
		return err
	}
	await.Until(ctx, selfTestPoll, srv.JetStreamIsCurrent)
	await.Until(ctx, selfTestPoll, func() bool {
		if _, err = js.AddStream(&nats.StreamConfig{Name: "S", Replicas: 2}); err == nil {
			_, err = js.AddConsumer("S", &nats.ConsumerConfig{Durable: "C", AckPolicy: nats.AckExplicitPolicy})
		}
		return err == nil
	})
	return cmp.Or(err, ctx.Err())
}
