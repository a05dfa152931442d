package client

import "github.com/nats-io/nats.go"

// Conn is the connection that [Connect] returns. In release 5da7d72 it was a struct that embedded the NATS connection;
// replace c.Conn with c in code that was written for that release.
//
// Deprecated: use [nats.Conn].
type Conn = nats.Conn
