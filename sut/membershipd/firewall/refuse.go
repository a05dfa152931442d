package firewall

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// lingerTime is how long a refused client is given to receive its -ERR.
const lingerTime = time.Second

// ErrProtocol ends a connection because of a control line that nats-server would also reject, or might parse
// differently from the firewall.
var ErrProtocol = errors.New("firewall: malformed control line")

// violation is an ErrProtocol with the text that is sent to the client. The text begins with nats-server's wording,
// which client libraries match on. It never quotes the client's input, which may contain a token.
type violation string

func (v violation) Error() string { return string(v) }
func (violation) Unwrap() error   { return ErrProtocol }

const (
	errOperation          violation = "Unknown Protocol Operation"
	errArguments          violation = "Parser Error: wrong number of arguments, or a carriage return among them"
	errSize               violation = "Parser Error: bad size of the message or of its headers"
	errNoLogin            violation = "Authorization Violation"
	errSecondLogin        violation = "Parser Error: a connection can send CONNECT only once"
	errPlainText          violation = "Secure Connection - TLS Required"
	errTooManyFromAddress violation = "maximum connections exceeded for this address"
	errNoFiles            violation = "maximum connections exceeded: the node is near its limit of open files"
)

// tooLong returns the error for an overlong control line. Before the login, that line is assumed to be a CONNECT with
// a large token.
func (c *Conn) tooLong() error {
	if c.limits.Token > 0 && c.rules.Load() == nil {
		return violation(fmt.Sprintf("maximum control line exceeded: CONNECT may have a token of %d bytes, and %d more; "+
			"let the issuer put fewer groups into the token", c.limits.Token, c.limits.Line))
	}
	return violation(fmt.Sprintf("maximum control line exceeded: max_control_line is %d", c.limits.Line))
}

// refuse logs why the connection is being closed and sends the client an -ERR, at most once. It returns why. After the
// login, the server may be in the middle of writing a message to the client, so the -ERR goes through the server's
// outbound queue.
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
		seam.CloseWithError(*client, why.Error())
	case c.handshaken.Load():
		tell(c.Conn, why)
	default:
		tell(c.raw, why)
	}
	return why
}

// tell writes an -ERR to a client. It ignores errors, because the connection is about to be closed.
func tell(to net.Conn, why error) {
	_ = to.SetWriteDeadline(time.Now().Add(lingerTime))
	_, _ = fmt.Fprintf(to, "-ERR '%s'\r\n", why)
}

// linger closes the connection after draining the client's input for up to lingerTime. Closing with unread data would
// make the kernel reset the connection, and the client could lose the -ERR.
func (c *Conn) linger() {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
		_ = c.raw.SetReadDeadline(time.Now().Add(lingerTime))
		_, _ = io.Copy(io.Discard, c.raw)
	}
	_ = c.Conn.Close()
}
