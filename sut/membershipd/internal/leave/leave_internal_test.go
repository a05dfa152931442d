package leave

import (
	"context"
	"errors"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// Requests to leave take turns, so one that waited for ever would block all later ones.
func TestALeaverGivesUpOnASilentMetaLeader(t *testing.T) {
	t.Parallel()
	srv := servertest.Start(t, &server.Options{DontListen: true, NoSystemAccount: true})
	nc := servertest.Connect(t, srv)
	if _, err := nc.SubscribeSync(server.JSApiEvacuateServer); err != nil {
		t.Fatal(err)
	}
	l := New("n1", t.TempDir(), srv, nc)
	if _, err := l.leave(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}
