package embedded_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/loopback"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const patience = time.Minute // on a loaded machine

var fillsABlock = make([]byte, 20_000)

// bareServer is a nats-server with no guards but those of NewEvents. It runs on after they report a failure.
type bareServer struct {
	*server.Server

	js     jetstream.JetStream
	failed atomic.Bool
	logged atomic.Bool     // the line of a write error
	ended  <-chan struct{} // with the test
}

// Write is the server's log. It holds JetStream's shutdown, which would race with the stream's next entry.
func (s *bareServer) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("Initiating JetStream Shutdown")) {
		<-s.ended
	}
	if bytes.Contains(line, []byte("Critical write error")) {
		s.logged.Store(true)
	}
	return len(line), nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if !await.Until(ctx, 20*time.Millisecond, ok) {
		t.Fatalf("it does not come true that %s", what)
	}
}

func startBare(t *testing.T, opts *server.Options) *bareServer {
	t.Helper()
	opts.Host, opts.Port, opts.NoSigs = "127.0.0.1", server.RANDOM_PORT, true
	opts.JetStream, opts.StoreDir, opts.SyncAlways = true, t.TempDir(), true
	srv, err := server.NewServer(opts)
	must(t, err)
	s := &bareServer{Server: srv, ended: t.Context().Done()}
	events := embedded.NewEvents(slog.New(slog.NewTextHandler(s, nil)), nil, func(error) { s.failed.Store(true) })
	must(t, events.Attach(srv, false))
	srv.Start()
	t.Cleanup((&embedded.Server{NATS: srv}).StopAndWait)
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Timeout(patience))
	must(t, err)
	t.Cleanup(nc.Close)
	s.js, err = jetstream.New(nc, jetstream.WithDefaultTimeout(patience))
	must(t, err)
	return s
}

// createStream makes a stream in which each publish fills a block, and publishes once.
func (s *bareServer) createStream(t *testing.T, replicas int) (info *jetstream.StreamInfo) {
	t.Helper()
	eventually(t, "the stream exists", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // an election loses the request
		defer cancel()
		stream, err := s.js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", MaxBytes: 100_000, Replicas: replicas})
		if err == nil {
			info = stream.CachedInfo()
		}
		return err == nil
	})
	must(t, s.publish(t))
	return info
}

func (s *bareServer) publish(t *testing.T) error {
	_, err := s.js.Publish(t.Context(), "S", fillsABlock, jetstream.WithRetryAttempts(40))
	return err
}

func (s *bareServer) secondBlock() string {
	return filepath.Join(s.StoreDir(), "$G/streams/S/msgs/2.blk")
}

// After a write error, the node must stop, or the stream must work again.
//
//workaround:test write-error
func TestStreamThatTakesNoMoreWritesStopsTheNode(t *testing.T) {
	t.Parallel()
	s := startBare(t, &server.Options{})
	s.createStream(t, 1)
	must(t, os.Mkdir(s.secondBlock(), 0o700))
	must(t, s.js.Conn().Publish("S", fillsABlock)) // a failed write gets no answer
	eventually(t, "the log has the server's error", s.logged.Load)
	if s.failed.Load() {
		return
	}
	must(t, os.RemoveAll(s.secondBlock()))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	if _, err := s.js.Publish(ctx, "S", nil); err != nil && s.JetStreamEnabled() {
		t.Errorf("the disk works again, but the server runs on without the stream: %v", err)
	}
}

// A follower cannot store one entry, and gets more.
//
//workaround:test log-deleted
func TestFullDiskKeepsTheRaftLog(t *testing.T) {
	t.Parallel()
	var routes []*url.URL
	for range 3 {
		port, err := loopback.Reserve()
		must(t, err)
		t.Cleanup(func() { _ = port.Release() })
		routes = append(routes, &url.URL{Scheme: "nats", Host: port.Addr})
	}
	var all []*bareServer
	for i, route := range routes {
		port, err := strconv.Atoi(route.Port())
		must(t, err)
		all = append(all, startBare(t, &server.Options{ServerName: fmt.Sprint("n", i), Routes: routes,
			Cluster: server.ClusterOpts{Name: "c", Host: route.Hostname(), Port: port, PoolSize: -1}}))
	}
	eventually(t, "there is a meta leader", func() bool {
		return slices.ContainsFunc(all, (*bareServer).JetStreamIsLeader)
	})
	group := all[0].createStream(t, len(all)).Cluster
	i := slices.IndexFunc(all, func(s *bareServer) bool { return s.Name() != group.Leader && !s.JetStreamIsLeader() })
	follower, other := all[i], all[(i+1)%len(all)]
	eventually(t, "the follower has the message", func() bool {
		js, err := follower.Jsz(nil)
		return err == nil && js.Messages == 1
	})
	log := seam.RaftNode(follower.Server, group.RaftGroup)

	must(t, os.Symlink("/dev/full", follower.secondBlock()))
	for range 3 {
		must(t, other.publish(t))
	}
	eventually(t, "the replica stops", func() bool { return log.State() == server.Closed })
	if log.IsDeleted() {
		t.Error("the follower has deleted its Raft log")
	}
}
