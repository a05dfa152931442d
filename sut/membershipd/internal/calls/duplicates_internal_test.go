package calls

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/await"
)

func TestOnlyAJumpAheadIsDistrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j jumps
		for i, step := range []struct{ after, ahead, want time.Duration }{
			{0, time.Millisecond, 0},
			{0, time.Hour, distrustFor},
			{time.Second, time.Hour, distrustFor - time.Second},
			{distrustFor, time.Hour, 0},
			{0, -time.Hour, 0},
			{0, 0, distrustFor},
		} {
			await.Sleep(t.Context(), step.after)
			j.ahead = func() time.Duration { return step.ahead }
			if got := j.distrust(); got != step.want {
				t.Errorf("step %d: got %v, want %v", i, got, step.want)
			}
		}
	})
}

func startAlone(t *testing.T) (*server.Server, jetstream.JetStream) {
	srv, err := server.NewServer(&server.Options{DontListen: true, JetStream: true, StoreDir: t.TempDir(), NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(srv.Shutdown)
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Timeout(time.Minute), nats.NoReconnect())
	if err != nil {
		t.Fatal(err)
	}
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	return srv, js
}

// TestIDsOutlastAJump ages an id by shortening the window.
//
//workaround:unit duplicate-window
func TestIDsOutlastAJump(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	srv, js := startAlone(t)
	window := func(d time.Duration) {
		_, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "S", Duplicates: d})
		must(err)
	}
	stored := func() bool {
		ack, err := js.Publish(t.Context(), "S", nil, jetstream.WithMsgID("id"))
		must(err)
		return !ack.Duplicate
	}
	const short, poll = 100 * time.Millisecond, 10 * time.Millisecond
	var delay atomic.Int64
	delay.Store(int64(poll))

	window(time.Hour)
	stored()
	s := New(srv, nil, nil, slog.New(slog.DiscardHandler), must).watch(streamName{"$G", "S"})
	s.tend(func() time.Duration { return time.Duration(delay.Load()) })
	window(short)
	await.Sleep(t.Context(), 3*short)
	if stored() {
		t.Error("a retry is stored while the clock is distrusted")
	}

	delay.Store(0)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if !await.Until(ctx, poll, stored) {
		t.Error("the id never leaves the window")
	}
}
