package membershipd

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// A nats-server with other log lines would delay every failover until the detector's next tick.
func TestRoutesWakeTheFailureDetector(t *testing.T) {
	srv, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true,
		Cluster: server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: server.RANDOM_PORT}})
	if err != nil {
		t.Fatal(err)
	}
	wake := failover.NewSignal()
	events := seam.NewEvents(slog.New(slog.DiscardHandler))
	events.On(seam.RouteChanges, func(seam.Event) { wake.Send() })
	if err := events.Attach(srv, false); err != nil {
		t.Fatal(err)
	}
	srv.Start()
	defer srv.Shutdown()
	if !srv.ReadyForConnections(time.Minute) {
		t.Fatal("the server does not start")
	}
	woken := func(event string, err error) {
		if err != nil {
			t.Fatal(err)
		}
		select {
		case <-wake:
		case <-time.After(time.Minute):
			t.Fatalf("no wake-up when a route %s", event)
		}
	}
	route, err := net.Dial("tcp", srv.ClusterAddr().String())
	woken("opens", err)
	woken("closes", route.Close())
}
