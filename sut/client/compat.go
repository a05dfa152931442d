package client

import "github.com/nats-io/nats.go"

// Conn is what [Connect] returns. In release 5da7d72 it embedded the connection: where a program
// says c.Conn, write c.
//
// Deprecated: use [nats.Conn].
type Conn = nats.Conn
