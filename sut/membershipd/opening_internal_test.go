package membershipd

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// The node also finds its metadata as a crash between their two files leaves them.
func TestTTLNeverOutlivesARestart(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Control)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "LOG", Replicas: 3, AllowMsgTTL: true,
		MaxAge: 100 * time.Millisecond})
	for _, header := range []nats.Header{{"Nats-TTL": {"never"}}, nil} {
		if err == nil {
			_, err = js.PublishMsg(t.Context(), &nats.Msg{Subject: "LOG", Header: header})
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	untilTrue(t, "one message expires", func() bool { return c.holds(0, "LOG")*c.holds(1, "LOG")*c.holds(2, "LOG") == 1 })
	c.stop(1)
	putFile(t, filepath.Join(c.confs[1].DataDir, "jetstream", streams.AccountControl, "streams", "LOG", "meta.sum"),
		"0123456789abcdef", 0o600)
	c.start(1)
	if c.ready(1); c.holds(1, "LOG") != 1 {
		t.Errorf("n2 has %d messages", c.holds(1, "LOG"))
	}
}
