package clock

import (
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// withDelayedMessage starts a server that is to deliver one message again in an hour.
func withDelayedMessage(t *testing.T) (*server.Server, *server.Account) {
	opts := servertest.Standalone(t.TempDir())
	must(opts, opts.ProcessConfigString(`accounts {`+streams.AccountBus+` {jetstream: true, users: [{user: u}]}}`))
	srv := servertest.Start(t, opts)
	nc := servertest.Connect(t, srv, nats.UserInfo("u", ""))
	defer nc.Close()
	js := must(nc.JetStream(nats.MaxWait(servertest.WaitTimeout)))
	must(js.AddStream(&nats.StreamConfig{Name: "JOBS"}))
	must(js.Publish("JOBS", nil))
	job := must(must(js.PullSubscribe("JOBS", "workers")).Fetch(1))[0]
	must(nc.Request(job.Reply, []byte("-NAK 1h"), servertest.WaitTimeout))
	return srv, must(srv.LookupAccount(streams.AccountBus))
}

//workaround:unit clock-redelivery
func TestDeliveriesAreCorrectedOnlyAfterAWrongClock(t *testing.T) {
	for ahead, wantDelayed := range map[time.Duration]int{0: 1, time.Hour: 0} {
		t.Run(ahead.String(), func(t *testing.T) {
			t.Parallel()
			srv, account := withDelayedMessage(t)
			config, log := Config{DataDir: t.TempDir(), Now: time.Now}, slog.New(slog.DiscardHandler)
			New(config, log).sawTime(time.Now().Add(ahead))
			must(srv, New(config, log).correctOnce(srv, nil)) // after a restart
			if n := must(seam.RestartAckWait(account, time.Now().Add(time.Minute))); n != wantDelayed {
				t.Errorf("%d messages are still delayed, want %d", n, wantDelayed)
			}
		})
	}
}
