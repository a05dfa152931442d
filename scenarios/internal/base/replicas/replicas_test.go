package replicas_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/base/replicas"
	"github.com/unibus/unibus/sut/store"
)

const messages = 3

// stoppedStore returns the store of a server that has stopped, with some messages in the stream ORDERS.
func stoppedStore(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	s, err := server.NewServer(&server.Options{JetStream: true, StoreDir: root, DontListen: true, NoSigs: true})
	must(t, err)
	s.Start()
	defer s.Shutdown()
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("the server did not start")
	}
	conn, err := nats.Connect("", nats.InProcessServer(s))
	must(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn)
	must(t, err)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS"})
	must(t, err)
	for range messages {
		_, err := js.Publish(t.Context(), "ORDERS", []byte("order"))
		must(t, err)
	}
	return root
}

func TestRead(t *testing.T) {
	root := stoppedStore(t)
	streams, err := store.Streams(root)
	must(t, err)
	want, err := streams[0].Read(t.Context())
	must(t, err)
	records, err := replicas.Read(t.Context(), root, "n7")
	must(t, err)
	if len(records) != 1 {
		t.Fatalf("got %+v", records)
	}
	r := records[0]
	if r.Node != "n7" || r.Source != "blocks" || r.Replicas != 1 || r.Err != "" || r.Damaged != 0 {
		t.Errorf("got %+v", r)
	}
	if r.First != 1 || r.Last != messages || r.Msgs != messages || r.Bytes != want.Bytes || r.Digest != want.Digest {
		t.Errorf("got %+v, the store has %+v", r, want)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := replicas.Read(ctx, root, "n7"); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: got %v", err)
	}
}

func TestUnreadableStreamHasOnlyAnError(t *testing.T) {
	root := stoppedStore(t)
	must(t, os.Remove(filepath.Join(root, "jetstream", "$G", "streams", "ORDERS", "meta.inf")))
	records, err := replicas.Read(t.Context(), root, "n1")
	must(t, err)
	if len(records) != 1 || records[0].Err == "" || records[0].Digest != "" || records[0].Msgs != 0 {
		t.Errorf("got %+v", records)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
