package calls

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestOnlyAJumpAheadIsDistrusted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j clockJumpDetector
		for i, step := range []struct{ after, ahead, want time.Duration }{
			{0, time.Millisecond, 0},
			{0, time.Hour, clockJumpGracePeriod},
			{time.Second, time.Hour, clockJumpGracePeriod - time.Second},
			{clockJumpGracePeriod, time.Hour, 0},
			{0, -time.Hour, 0},
			{0, 0, clockJumpGracePeriod},
		} {
			await.Sleep(t.Context(), step.after)
			j.offset = func() time.Duration { return step.ahead }
			if got := j.remainingGrace(); got != step.want {
				t.Errorf("step %d: got %v, want %v", i, got, step.want)
			}
		}
	})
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
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	js := servertest.JetStream(t, servertest.Connect(t, srv))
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
	s := New(srv, nil, nil, nil, slog.New(slog.DiscardHandler), must).streamFor(streamName{"$G", "S"})
	s.tick(func() time.Duration { return time.Duration(delay.Load()) })
	window(short)
	await.Sleep(t.Context(), 3*short)
	if stored() {
		t.Error("a retry is stored while the clock is distrusted")
	}

	delay.Store(0)
	servertest.WaitUntil(t, "the id leaves the window", stored)
}
