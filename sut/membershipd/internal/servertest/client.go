package servertest

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Dial is [nats.Connect] with a timeout of [WaitTimeout].
func Dial(url string, options ...nats.Option) (*nats.Conn, error) {
	return nats.Connect(url, append([]nats.Option{nats.Timeout(WaitTimeout)}, options...)...)
}

// Connect opens an in-process connection that is closed when the test ends. It does not reconnect.
func Connect(t testing.TB, srv nats.InProcessConnProvider, options ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := Dial("", append([]nats.Option{nats.InProcessServer(srv), nats.NoReconnect()}, options...)...)
	must(t, err)
	t.Cleanup(nc.Close)
	return nc
}

// JetStream returns a client whose calls time out after [WaitTimeout], unless their context has a deadline.
func JetStream(t testing.TB, nc *nats.Conn, options ...jetstream.JetStreamOpt) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(nc, append(options, jetstream.WithDefaultTimeout(WaitTimeout))...)
	must(t, err)
	return js
}

// Flush is [nats.Conn.Flush] with a timeout of [WaitTimeout].
func Flush(nc *nats.Conn) error { return nc.FlushTimeout(WaitTimeout) }

// Next is [jetstream.Consumer.Next] with a timeout of [WaitTimeout]. It also lengthens the heartbeat interval, because
// by default the call fails after ten seconds without a heartbeat.
func Next(c jetstream.Consumer) (jetstream.Msg, error) {
	return c.Next(jetstream.FetchMaxWait(WaitTimeout), jetstream.FetchHeartbeat(WaitTimeout/2))
}
