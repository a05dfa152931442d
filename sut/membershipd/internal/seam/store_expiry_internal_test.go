package seam

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestTheEndOfOneSuspensionDoesNotInterruptAnother(t *testing.T) {
	t.Parallel()
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	js := servertest.JetStream(t, servertest.Connect(t, srv))
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", MaxAge: time.Hour}); err != nil {
		t.Fatal(err)
	}
	stream, _ := FindStream(srv, server.DEFAULT_GLOBAL_ACCOUNT, "S")
	lasting, brief := stream.Expiry(), stream.Expiry()
	lasting.Suspend()
	var done atomic.Bool
	go func() {
		defer done.Store(true)
		for range 100_000 {
			brief.Suspend()
			brief.Resume()
		}
	}()
	interrupted := false
	for !done.Load() {
		interrupted = interrupted || !lasting.Held()
	}
	if interrupted {
		t.Error("the store could expire messages during the lasting suspension")
	}
	if lasting.Resume(); lasting.Held() {
		t.Error("the store expires nothing after the last suspension")
	}
}
