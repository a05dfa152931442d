package workload

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	unibus "github.com/unibus/unibus/sut/client"
)

// Dial opens a connection to urls for a user's program, with the test clients' credentials. Unlike a test client's
// connection, it buffers publishes while it reconnects, as nats.go does by default.
func (e *Env) Dial(ctx context.Context, name string, urls []string) (*nats.Conn, error) {
	key, login, err := e.login()
	if err != nil {
		return nil, err
	}
	return unibus.Connect(ctx, unibus.Options{Servers: urls, InOrder: true, Key: key, Name: name, Background: true,
		NATS: append(login, nats.ReconnectBufSize(nats.DefaultReconnectBufSize))})
}

// Nak asks for the immediate redelivery of messages that a user's program has received with the given ack subjects.
func (c *Client) Nak(ackSubjects []string) error {
	for _, subject := range ackSubjects {
		if err := c.nc.Publish(subject, []byte("-NAK")); err != nil {
			return err
		}
	}
	return c.nc.Flush()
}

// Messages reads a whole stream from the stream leader. It uses no consumer, so it does not remove messages from a
// work queue or interest stream. It fails if the stream changes during the read.
func (c *Client) Messages(ctx context.Context, stream string) ([]jetstream.RawStreamMsg, error) {
	got, _, err := c.readAll(ctx, stream)
	all := make([]jetstream.RawStreamMsg, len(got))
	for i, m := range got {
		all[i] = jetstream.RawStreamMsg{Subject: m.Subject, Sequence: m.Seq, Header: m.header(), Data: m.Data, Time: m.Time}
	}
	return all, err
}

// Remaining is like [Client.Messages], but tolerates messages that expire or are consumed during the read.
func (c *Client) Remaining(ctx context.Context, stream string) ([]jetstream.RawStreamMsg, error) {
	all, err := c.Messages(ctx, stream)
	if errors.Is(err, errChanged) {
		return all, nil
	}
	return all, err
}
