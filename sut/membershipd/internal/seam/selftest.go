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

	"github.com/unibus/unibus/sut/base/await"
)

// The daemon learns what the embedded nats-server is doing from its log lines, which [Events] recognizes and turns into
// events. This file checks at run time that an untested nats-server release still logs those lines. A reworded line
// would otherwise silently disable the workarounds that hook into it.

const (
	selfTestTimeout = 2 * time.Minute // the self-test normally takes about a second
	selfTestPoll    = 20 * time.Millisecond
	scratchHost     = "127.0.0.1"
)

// selfTestEvents are the events that a cluster produces without any fault. The other events are covered only by
// TestServerLogsEachText.
var selfTestEvents = []Kind{RoutesListen, RouteChanges, StreamOpening, StreamOpened, StreamStarts, StreamLeads,
	ConsumerStarts, ConsumerLeads, ConsumerOrphaned}

// A scratchCluster is a temporary cluster of two servers on the loopback interface, protected by a random password.
type scratchCluster struct {
	dir, password string
	seen          sync.Map // the set of Kinds that have occurred
}

// selfTest creates a stream and a consumer in a scratch cluster, restarts one server, and checks that all of
// selfTestEvents have occurred.
func selfTest() error {
	// Unlike a missing function, a missing go:linkname variable is not a link error. It just stays zero.
	if errDeletedMsg == nil || srcConsumerWaitTime == 0 {
		return fmt.Errorf("%w: %s lacks errDeletedMsg or srcConsumerWaitTime", ErrServerMismatch, server.VERSION)
	}
	dir, err := os.MkdirTemp("", "unibus-self-test-")
	if err != nil { // a container may have no other writable directory
		dir, _ = os.MkdirTemp("/dev/shm", "unibus-self-test-")
	}
	if dir == "" {
		return fmt.Errorf("test nats-server %s: %w; set TMPDIR", server.VERSION, err)
	}
	defer os.RemoveAll(dir) //nolint:errcheck // it has no data
	ctx, cancel := context.WithTimeout(context.Background(), selfTestTimeout)
	defer cancel()
	s := &scratchCluster{dir: dir, password: rand.Text()}
	if err := s.run(ctx); err != nil {
		return fmt.Errorf("test nats-server %s: %w", server.VERSION, err)
	}
	var unlogged []string
	for _, t := range logPatterns {
		if _, seen := s.seen.Load(t.kind); !seen && slices.Contains(selfTestEvents, t.kind) {
			unlogged = append(unlogged, t.format)
		}
	}
	if len(unlogged) > 0 {
		return fmt.Errorf("%w: %s does not log %q", ErrServerMismatch, server.VERSION, unlogged)
	}
	return nil
}

func (s *scratchCluster) run(ctx context.Context) error {
	// A clustered server must be configured with a route, so give the first server one that never answers.
	silentPeer, err := new(net.ListenConfig).Listen(ctx, "tcp", scratchHost+":0")
	if err != nil {
		return err
	}
	defer silentPeer.Close() //nolint:errcheck // it has accepted nothing
	// Start a. Then start b to create the assets, and start it again so that it opens the stream from disk.
	return s.withServer("a", silentPeer.Addr(), func(a *server.Server) error {
		if err := s.withServer("b", a.ClusterAddr(), func(b *server.Server) error {
			return s.createAssets(ctx, b)
		}); err != nil {
			return err
		}
		return s.withServer("b", a.ClusterAddr(), func(*server.Server) error { return nil })
	})
}

// withServer starts a server with a route to the given address, calls f, and shuts the server down.
func (s *scratchCluster) withServer(name string, route net.Addr, f func(*server.Server) error) error {
	srv, err := server.NewServer(&server.Options{ServerName: name, Host: scratchHost, Port: server.RANDOM_PORT,
		Authorization: s.password, NoSigs: true, JetStream: true, StoreDir: filepath.Join(s.dir, name),
		Routes: []*url.URL{{Scheme: "nats", User: url.UserPassword("route", s.password), Host: route.String()}},
		Cluster: server.ClusterOpts{Name: "self-test", Host: scratchHost, Port: server.RANDOM_PORT,
			Username: "route", Password: s.password}})
	if err != nil {
		return err
	}
	events := NewEvents(slog.New(slog.DiscardHandler))
	for _, kind := range selfTestEvents {
		events.On(kind, func(Event) { s.seen.Store(kind, true) })
	}
	if err := events.Attach(srv, false); err != nil {
		return err
	}
	srv.Start()
	defer srv.WaitForShutdown()
	defer srv.Shutdown()
	meta := MetaNode(srv)
	if meta == nil || !srv.ReadyForConnections(selfTestTimeout) {
		return errors.New("a temporary server for the self-test did not start")
	}
	// No consumer is orphaned here, so provoke that line with a cue: a fake assignment placed next to a consumer's real
	// one, which makes the server log the line. The cue's function runs only if the line is recognized.
	events.AssignmentHooks.Around(meta, func(ConsumerEntry) (before, after func()) {
		return func() { s.seen.Store(ConsumerOrphaned, true) }, nil
	})
	return f(srv)
}

// createAssets creates a stream and a consumer with replicas on both servers.
func (s *scratchCluster) createAssets(ctx context.Context, srv *server.Server) error {
	// Route the request through a handler that only passes it on, to test interception too.
	if err := Intercept(srv, server.JSApiStreamCreate, (*Call).Proceed); err != nil {
		return err
	}
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Token(s.password), nats.Timeout(selfTestTimeout))
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := nc.JetStream(nats.MaxWait(time.Second))
	if err != nil {
		return err
	}
	// The requests fail until the meta group has a leader and knows both servers, so retry them.
	await.Until(ctx, selfTestPoll, srv.JetStreamIsCurrent)
	await.Until(ctx, selfTestPoll, func() bool {
		if _, err = js.AddStream(&nats.StreamConfig{Name: "S", Replicas: 2}); err == nil {
			_, err = js.AddConsumer("S", &nats.ConsumerConfig{Durable: "C", AckPolicy: nats.AckExplicitPolicy})
		}
		return err == nil
	})
	return cmp.Or(err, ctx.Err())
}
