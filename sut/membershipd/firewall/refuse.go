package firewall

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// lingerTime is how long a refused client has to take its -ERR.
const lingerTime = time.Second

// ErrProtocol ends a connection because of a control line that nats-server refuses too, or might read
// differently from the firewall.
var ErrProtocol = errors.New("firewall: malformed control line")

// violation is an ErrProtocol as the client is told. It begins with nats-server's words, by which
// client libraries know it, and never quotes the client: a line may hold a token.
type violation string

func (v violation) Error() string { return string(v) }
func (violation) Unwrap() error   { return ErrProtocol }

const (
	errOperation   violation = "Unknown Protocol Operation"
	errArguments   violation = "Parser Error: wrong number of arguments, or a carriage return among them"
	errSize        violation = "Parser Error: bad size of the message or of its headers"
	errNoLogin     violation = "Authorization Violation"
	errSecondLogin violation = "Parser Error: a connection can send CONNECT only once"
	errPlainText   violation = "Secure Connection - TLS Required"
	errCrowded     violation = "maximum connections exceeded for this address"
	errNoFiles     violation = "maximum connections exceeded: the node is near its limit of open files"
)

// tooLong refuses a line. Before the login that is CONNECT.
func (c *Conn) tooLong() error {
	if c.limits.Token > 0 && c.rules.Load() == nil {
		return violation(fmt.Sprintf("maximum control line exceeded: CONNECT may have a token of %d bytes, and %d more; "+
			"let the issuer put fewer groups into the token", c.limits.Token, c.limits.Line))
	}
	return violation(fmt.Sprintf("maximum control line exceeded: max_control_line is %d", c.limits.Line))
}

// refuse tells the client why its connection ends, and returns why. A client that has logged in may
// be in the middle of a message, so its -ERR goes through nats-server's queue.
func (c *Conn) refuse(why error) error {
	if c.log == nil {
		return why
	}
	if c.refused.Swap(true) {
		return why
	}
	c.log.Warn("close a client's connection", "address", c.Client().String(), "reason", why)
	switch client := c.client.Load(); {
	case client != nil:
		seam.Dismiss(*client, why.Error())
	case c.handshaken.Load():
		tell(c.Conn, why)
	default:
		tell(c.raw, why)
	}
	return why
}

// tell ignores errors: the connection ends anyway.
func tell(to net.Conn, why error) {
	_ = to.SetWriteDeadline(time.Now().Add(lingerTime))
	_, _ = fmt.Fprintf(to, "-ERR '%s'\r\n", why)
}

// linger closes a connection once the client has stopped sending. With unread data the kernel would
// reset the connection, and drop the -ERR.
func (c *Conn) linger() {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
		_ = c.raw.SetReadDeadline(time.Now().Add(lingerTime))
		_, _ = io.Copy(io.Discard, c.raw)
	}
	_ = c.Conn.Close()
}
