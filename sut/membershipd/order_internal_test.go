package membershipd

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// BenchmarkPublishAsync uses the cheapest kind of stream, so that the firewall's share of the cost is at its largest.
func BenchmarkPublishAsync(b *testing.B) {
	c := newInProcess(b, nil)
	c.startAll()
	nc, err := c.login(c.admin, 0)
	if err != nil {
		b.Fatal(err)
	}
	js := servertest.JetStream(b, nc)
	if _, err := (PatientJetStream{js}).CreateStream(servertest.Context(b), jetstream.StreamConfig{Name: "LOG",
		Subjects: []string{"log"}, Storage: jetstream.MemoryStorage, MaxMsgs: 1000}); err != nil {
		b.Fatal(err)
	}
	payload := make([]byte, 16)
	for b.Loop() {
		if _, err := js.PublishAsync("log", payload, jetstream.WithStallWait(servertest.WaitTimeout)); err != nil {
			b.Fatal(err)
		}
	}
	<-js.PublishAsyncComplete()
}
