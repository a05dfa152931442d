package embedded

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// slowServer has ten streams, each of which takes so long to close.
func slowServer(t *testing.T, each time.Duration) *Server {
	t.Helper()
	options, bus := servertest.Standalone(t.TempDir()), server.NewAccount(streams.AccountBus)
	options.DontListen, options.Accounts = true, []*server.Account{bus}
	options.Users, options.NoAuthUser = []*server.User{{Username: "a", Account: bus}}, "a"
	srv := servertest.Start(t, options)
	bus, err := srv.LookupAccount(streams.AccountBus)
	if err == nil {
		err = bus.EnableJetStream(nil, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	js := servertest.JetStream(t, servertest.Connect(t, srv))
	defer js.Conn().Close()
	for i := range 10 {
		name := fmt.Sprint("S", i)
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name}); err != nil {
			t.Fatal(err)
		}
		if _, err := js.Publish(t.Context(), name, nil); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range seam.StreamReplicas(bus) { // a store that closes reports its bytes as free
		m.Store().RegisterStorageUpdates(func(int64, int64, uint64, string) { await.Sleep(t.Context(), each) })
	}
	log := slog.New(slog.DiscardHandler)
	return &Server{NATS: srv, Leadership: leadership.New(srv, log),
		cfg: Config{Log: log, RepairGuard: repair.New(repair.Config{Policy: repair.PolicyIgnore}, log)}}
}

func TestAStopLastsWhileStreamsClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := slowServer(t, shutdownStallTimeout/2), time.Now()
		if stopped := s.LameDuckShutdown(0); !stopped || time.Since(began) < 2*shutdownStallTimeout {
			t.Errorf("stopped in order: %t, after %v", stopped, time.Since(began))
		}
	})
}

func TestAStopGivesUpOnAStreamThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := slowServer(t, time.Hour), time.Now()
		if stopped := s.LameDuckShutdown(0); stopped || time.Since(began) > shutdownStallTimeout+StopTimeout+time.Second {
			t.Errorf("stopped in order: %t, after %v", stopped, time.Since(began))
		}
	})
}
