package embedded_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

var fillsABlock = make([]byte, 20_000)

// bareServer is a nats-server with no guards but those of NewEvents. It runs on after they report a failure.
type bareServer struct {
	*server.Server

	js     jetstream.JetStream
	failed atomic.Bool
	logged atomic.Bool // the line of a write error
}

// Write is the server's log.
func (s *bareServer) Write(line []byte) (int, error) {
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

func startBare(t *testing.T) *bareServer {
	t.Helper()
	srv := servertest.New(t, &server.Options{JetStream: true, StoreDir: t.TempDir(), SyncAlways: true})
	s := &bareServer{Server: srv}
	events := embedded.NewEvents(slog.New(slog.NewTextHandler(s, nil)), nil, func(error) { s.failed.Store(true) })
	must(t, events.Attach(srv, false))
	srv.Start()
	t.Cleanup((&embedded.Server{NATS: srv}).StopAndWait)
	s.js = servertest.JetStream(t, servertest.Connect(t, srv))
	return s
}

func (s *bareServer) secondBlock() string {
	return filepath.Join(s.StoreDir(), "$G/streams/S/msgs/2.blk")
}

// After a write error, the node must stop, or the stream must work again.
//
//workaround:test write-error
func TestStreamThatTakesNoMoreWritesStopsTheNode(t *testing.T) {
	t.Parallel()
	s := startBare(t)
	_, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", MaxBytes: 100_000}) // has small blocks
	must(t, err)
	_, err = s.js.Publish(t.Context(), "S", fillsABlock)
	must(t, err)
	must(t, os.Mkdir(s.secondBlock(), 0o700))
	must(t, s.js.Conn().Publish("S", fillsABlock)) // a failed write gets no answer
	servertest.WaitUntil(t, "the log has the server's error", s.logged.Load)
	if s.failed.Load() {
		return
	}
	must(t, os.RemoveAll(s.secondBlock()))
	if _, err := s.js.Publish(t.Context(), "S", nil); err != nil && s.JetStreamEnabled() {
		t.Errorf("the disk works again, but the server runs on without the stream: %v", err)
	}
}
