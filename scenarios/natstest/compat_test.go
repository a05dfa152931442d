package natstest_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestOnlyRecordNamesMessages(t *testing.T) {
	r := newRig(t, 0)
	c := r.consumer(r.create(jetstream.StreamConfig{Name: "ORDERS"}), "ship")
	next := func(order int) (name string) {
		r.publish("ORDERS", order)
		r.work(c, func(m jetstream.Msg) {
			r.Received(m)
			name = m.Headers().Get("Recorded-As")
		})
		return name
	}
	r.js = r.JetStream()
	if name := next(0); name != "" {
		t.Errorf("JetStream names a message %q", name)
	}
	r.js = r.Record(r.js) //nolint:staticcheck // as a program of a09a63c does
	if name := next(1); !strings.HasPrefix(name, "#") || !strings.HasSuffix(name, ` {"order":1}`) {
		t.Errorf("Record names a message %q", name)
	}
	r.verify("")

	r.DropPublishAck() // the two attempts get two names
	_, err := r.js.PublishAsync("ORDERS", []byte(`{"order":2}`))
	r.must(err)
	r.publish("ORDERS", 2)
	r.work(c, r.Received)
	r.work(c, r.Received)
	r.verify("app-duplicates (retry-without-id)")
}
