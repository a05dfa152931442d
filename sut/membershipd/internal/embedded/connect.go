package embedded

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/internal/users"
)

// This file opens the in-process NATS connections over which the daemon uses its own embedded server.

const internalReconnectWait = 50 * time.Millisecond

// An Identity is the nkey with which a node logs in to its own server.
type Identity struct {
	PublicKey string
	Sign      nats.SignatureHandler
}

// NewIdentity returns the Identity for a user key pair.
func NewIdentity(key nkeys.KeyPair) (Identity, error) {
	public, err := key.PublicKey()
	if err != nil {
		return Identity{}, fmt.Errorf("read the internal identity: %w", err)
	}
	return Identity{PublicKey: public, Sign: key.Sign}, nil
}

// Conns holds the daemon's connections to its embedded server, one for each account. Control has the daemon's own
// buckets, System is nats-server's system account, and Bus has the users and their streams.
type Conns struct{ Control, System, Bus *nats.Conn }

// Connect opens all three connections. If one fails, it closes the others.
func (s *Server) Connect(id Identity) (c Conns, err error) {
	c.Control, err = id.connect(s.NATS, users.InternalName)
	if err == nil {
		c.System, err = id.connect(s.NATS, users.SystemName)
	}
	if err == nil {
		c.Bus, err = id.connect(s.NATS, users.BusName)
	}
	if err != nil {
		c.Close()
	}
	s.conns = c
	return c, err
}

// Close closes the connections. Nil connections are ignored.
func (c Conns) Close() {
	c.Control.Close()
	c.System.Close()
	c.Bus.Close()
}

// connect opens an in-process connection. The connection name determines which account it logs in to.
func (id Identity) connect(srv nats.InProcessConnProvider, name string) (nc *nats.Conn, err error) {
	const attempts = 5 // a handshake times out if the process is paused meanwhile
	for range attempts {
		// Reconnect without a limit, and fail publishes instead of buffering them while disconnected.
		nc, err = nats.Connect("", nats.InProcessServer(srv), nats.Name(name), nats.Nkey(id.PublicKey, id.Sign),
			nats.MaxReconnects(-1), nats.ReconnectWait(internalReconnectWait), nats.ReconnectBufSize(-1),
			// nats.go would otherwise stop reconnecting after a repeated auth error.
			nats.IgnoreAuthErrorAbort(),
			nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})) // the monitor detects real failures
		if err == nil {
			return nc, nil
		}
	}
	return nil, fmt.Errorf("connect to the embedded server: %w", err)
}
