package membershipd

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// A nats-server with other log lines would delay every failover until the detector's next tick.
func TestRoutesWakeTheFailureDetector(t *testing.T) {
	wake := tick.NewSignal()
	events := seam.NewEvents(slog.New(slog.DiscardHandler))
	events.On(seam.RouteChanges, func(seam.Event) { wake.Send() })
	options := &server.Options{Cluster: server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: server.RANDOM_PORT}}
	srv := servertest.Start(t, options, func(srv *server.Server) error { return events.Attach(srv, false) })
	woken := func(event string, err error) {
		if err != nil {
			t.Fatal(err)
		}
		select {
		case <-wake:
		case <-time.After(servertest.WaitTimeout):
			t.Fatalf("no wake-up when a route %s", event)
		}
	}
	route, err := net.Dial("tcp", srv.ClusterAddr().String())
	woken("opens", err)
	woken("closes", route.Close())
}
