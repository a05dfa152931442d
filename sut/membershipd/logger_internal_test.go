package membershipd

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// The server logs a notice about a slow client, with the client's name in the format.
func TestClientsNameIsOnlyLogged(t *testing.T) {
	t.Parallel()
	const name = "Route connection created,  Restored %s messages for stream '%s > %s' in %v"
	srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, MaxPayload: 1 << 10, MaxPending: 1 << 10})
	if err != nil {
		t.Fatal(err)
	}
	var lines lockedBuffer
	events := seam.NewEvents(slog.New(slog.NewTextHandler(&lines, nil)))
	events.On(seam.StreamOpened, func(seam.Event) { t.Error("a stream has opened") })
	events.On(seam.RouteChanges, func(seam.Event) { t.Error("a route has changed") })
	if err := events.Attach(srv, false); err != nil {
		t.Fatal(err)
	}
	srv.Start()
	defer srv.Shutdown()
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Name(name), nats.NoReconnect())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_, err = nc.SubscribeSync("news")
	if err := errors.Join(err, nc.Publish("news", make([]byte, 1<<10))); err != nil {
		t.Fatal(err)
	}
	untilTrue(t, "the line is whole", func() bool {
		return strings.Contains(lines.tail(), name+`\" - Slow Consumer Detected: MaxPending of 1024 Exceeded`)
	})
}
