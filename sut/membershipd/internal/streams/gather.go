package streams

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
)

// Ask passes on the answers of all nodes until one is enough, or the time is over.
func Ask(ctx context.Context, nc *nats.Conn, subject string, body []byte, within time.Duration,
	enough func(*nats.Msg) bool) {
	inbox := nc.NewInbox()
	sub, err := nc.SubscribeSync(inbox)
	if err != nil {
		return
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	if nc.PublishRequest(subject, inbox, body) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil || enough(m) {
			return
		}
	}
}

// Connector connects a node that does not run yet to the other nodes, until stop is called.
type Connector func() (nc *nats.Conn, stop func(), err error)
