package seam

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// The linker does not fail if nats-server has no variable of that name: it would then be zero here.
func TestShortenSourceWait(t *testing.T) {
	if srcConsumerWaitTime != 30*time.Second {
		t.Errorf("nats-server waits %v for an origin, or no longer has this setting", srcConsumerWaitTime)
	}
	ShortenSourceWait()
	if srcConsumerWaitTime != sourceWait {
		t.Errorf("it still waits %v", srcConsumerWaitTime)
	}
}

func TestForgetCheckedAcks(t *testing.T) {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	srv, err := server.NewServer(&server.Options{DontListen: true, JetStream: true, StoreDir: t.TempDir(), NoSigs: true})
	must(srv, err)
	srv.Start()
	defer srv.WaitForShutdown()
	defer srv.Shutdown()
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Timeout(time.Minute))
	must(nc, err)
	defer nc.Close()
	js, err := nc.JetStream()
	must(js, err)
	must(js.AddStream(&nats.StreamConfig{Name: "JOBS", Retention: nats.WorkQueuePolicy}))
	must(js.AddConsumer("JOBS", &nats.ConsumerConfig{Durable: "workers", AckPolicy: nats.AckExplicitPolicy}))

	account, floor := srv.GlobalAccount(), uint64(7)
	must(nil, changeConsumers(account, "chkflr", func(f *uint64) { *f = floor }))
	must(nil, ForgetCheckedAcks(account))
	must(nil, changeConsumers(account, "chkflr", func(f *uint64) { floor = *f }))
	if floor != 0 {
		t.Errorf("the next check begins at %d", floor)
	}
}
