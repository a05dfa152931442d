package control

import "github.com/nats-io/nats.go"

// Adopt is like [New], but also replaces the connection's error handler. A request that the user lacks permission to
// send then fails at once instead of timing out.
func Adopt(nc *nats.Conn) *Client {
	c := New(nc)
	nc.SetErrorHandler(c.asyncError)
	return c
}
