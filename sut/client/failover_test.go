package client_test

import (
	"math"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/client"
)

// A program that sets one ping option relies on the released value of the other.
func TestPingOptions(t *testing.T) {
	for name, tc := range map[string]struct {
		given    []nats.Option
		interval time.Duration
		count    int
	}{
		"none":     {nil, 250 * time.Millisecond, math.MaxInt32}, // see TestOnlySilenceEndsAConnection
		"interval": {[]nats.Option{nats.PingInterval(time.Minute)}, time.Minute, 2},
		"no pings": {[]nats.Option{nats.PingInterval(0)}, 0, 2},
		"count":    {[]nats.Option{nats.MaxPingsOutstanding(8)}, time.Second, 8},
		"both":     {[]nats.Option{nats.PingInterval(time.Hour), nats.MaxPingsOutstanding(3)}, time.Hour, 3},
	} {
		nc, err := client.Connect(t.Context(), client.Options{Servers: []string{listen(t, nil).url()}, Key: newKey(t),
			Background: true, NATS: tc.given})
		if err != nil {
			t.Fatal(err)
		}
		nc.Close()
		if o := nc.Opts; o.PingInterval != tc.interval || o.MaxPingsOut != tc.count {
			t.Errorf("%s: %d pings every %s, want %d every %s", name, o.MaxPingsOut, o.PingInterval, tc.count, tc.interval)
		}
	}
}
