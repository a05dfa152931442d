// Writer publishes four messages a second, and repeats each until it is acknowledged. They get the TTL in $TTL.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func main() {
	nc, err := nats.Connect(os.Getenv("NATS_URL"), nats.MaxReconnects(-1))
	if err != nil {
		log.Fatal(err)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		log.Fatal(err)
	}
	n := 0
	for range time.Tick(250 * time.Millisecond) {
		m := nats.NewMsg([]string{"s.a", "s.b"}[n%2])
		m.Data = fmt.Appendf(nil, "%300d", n)
		m.Header.Set(jetstream.MsgIDHeader, fmt.Sprint(n))
		if ttl := os.Getenv("TTL"); ttl != "" {
			m.Header.Set(jetstream.MsgTTLHeader, ttl)
		}
		if _, err := js.PublishMsg(context.Background(), m); err == nil {
			n++
		}
	}
}
