package leave

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// Requests to leave take turns, so one that waited for ever would block all later ones.
func TestALeaverGivesUpOnASilentMetaLeader(t *testing.T) {
	t.Parallel()
	srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoSystemAccount: true})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	defer srv.Shutdown()
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Timeout(time.Minute))
	if err == nil {
		defer nc.Close()
		_, err = nc.SubscribeSync(server.JSApiEvacuateServer)
	}
	if err != nil {
		t.Fatal(err)
	}
	l := New("n1", t.TempDir(), srv, nc)
	if _, err := l.leave(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}
