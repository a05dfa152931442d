package membershipd

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// The server logs a notice about a slow client, with the client's name in the format.
func TestClientsNameIsOnlyLogged(t *testing.T) {
	t.Parallel()
	const name = "Route connection created,  Restored %s messages for stream '%s > %s' in %v"
	var lines lockedBuffer
	events := seam.NewEvents(slog.New(slog.NewTextHandler(&lines, nil)))
	events.On(seam.StreamOpened, func(seam.Event) { t.Error("a stream has opened") })
	events.On(seam.RouteChanges, func(seam.Event) { t.Error("a route has changed") })
	srv := servertest.Start(t, &server.Options{DontListen: true, MaxPayload: 1 << 10, MaxPending: 1 << 10},
		func(srv *server.Server) error { return events.Attach(srv, false) })
	nc := servertest.Connect(t, srv, nats.Name(name))
	_, err := nc.SubscribeSync("news")
	if err := errors.Join(err, nc.Publish("news", make([]byte, 1<<10))); err != nil {
		t.Fatal(err)
	}
	untilTrue(t, "the line is whole", func() bool {
		return strings.Contains(lines.tail(), name+`\" - Slow Consumer Detected: MaxPending of 1024 Exceeded`)
	})
}
