package control

import "github.com/nats-io/nats.go"

// Adopt is like [New], but takes over the connection's error handler. So a request that the user may
// not send fails at once, instead of timing out.
func Adopt(nc *nats.Conn) *Client {
	c := New(nc)
	nc.SetErrorHandler(c.asyncError)
	return c
}
