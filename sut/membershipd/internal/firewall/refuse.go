package firewall

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file closes the connection of a client that violates the protocol or a limit, and tells the client why in an
// -ERR line. The firewall sits between the client's socket and the embedded nats-server, so who sends the -ERR depends
// on whether the client has logged in.

// lingerTimeout is how long a refused client is given to receive its -ERR.
const lingerTimeout = time.Second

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

// lineTooLongError returns the error for an overlong control line. Before the login, that line is assumed to be a
// CONNECT with a large token.
func (c *Conn) lineTooLongError() error {
	if c.limits.Token > 0 && c.rules.Load() == nil { // the rules are set at the login
		return violation(fmt.Sprintf("maximum control line exceeded: CONNECT may have a token of %d bytes, and %d more; "+
			"let the issuer put fewer groups into the token", c.limits.Token, c.limits.Line))
	}
	return violation(fmt.Sprintf("maximum control line exceeded: max_control_line is %d", c.limits.Line))
}

// refuse logs why the connection is being closed and sends the client an -ERR, at most once. It returns why. After the
// login, the server may be in the middle of writing a message to the client, so the -ERR goes through the server's
// outbound queue.
func (c *Conn) refuse(why error) error {
	if c.log == nil { // no listener created this Conn, so the caller only gets the error
		return why
	}
	if c.refused.Swap(true) {
		return why
	}
	c.log.Warn("close a client's connection", "address", c.Client().String(), "reason", why)
	switch client := c.client.Load(); {
	case client != nil: // logged in: the embedded server sends the -ERR and closes the connection
		seam.CloseWithError(*client, why.Error())
	case c.handshaken.Load(): // not logged in, but c.Conn is ready and encrypts if TLS is in use
		writeErrLine(c.Conn, why)
	default: // before the TLS handshake, only the bare socket can be written
		writeErrLine(c.raw, why)
	}
	return why
}

// writeErrLine writes an -ERR to a client. It ignores errors, because the connection is about to be closed.
func writeErrLine(to net.Conn, why error) {
	_ = to.SetWriteDeadline(time.Now().Add(lingerTimeout))
	_, _ = fmt.Fprintf(to, "-ERR '%s'\r\n", why)
}

// linger closes the connection after draining the client's input for up to lingerTimeout. Closing with unread data
// would make the kernel reset the connection, and the client could lose the -ERR.
func (c *Conn) linger() {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
		_ = c.raw.SetReadDeadline(time.Now().Add(lingerTimeout))
		_, _ = io.Copy(io.Discard, c.raw)
	}
	_ = c.Conn.Close()
}
