package embedded

import (
	"math"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// routeGrace is for messages of clients to leave over the routes.
const routeGrace = 500 * time.Millisecond

// Clients are the client connections of a server.
type Clients struct{ of *Server }

// Clients returns the server's client connections.
func (s *Server) Clients() Clients { return Clients{s} }

// Open implements users.Connections.
func (c Clients) Open(cid uint64) bool { return c.of.NATS.GetClient(cid) != nil }

// Close implements users.Connections. An error means that the connection is gone.
func (c Clients) Close(cid uint64) { _ = c.of.NATS.DisconnectClientByID(cid) }

// CloseKey closes all connections of a key.
func (c Clients) CloseKey(key string) { c.closeEach(server.ConnzOptions{Username: true, User: key}) }

// CloseAll disconnects clients while the routes are still open. A server that shuts down closes
// both at once, and loses messages that it had accepted but not forwarded.
func (c Clients) CloseAll() {
	if c.closeEach(server.ConnzOptions{}) {
		<-time.After(routeGrace)
	}
}

// closeEach returns false if the server is too far into its shutdown.
func (c Clients) closeEach(filter server.ConnzOptions) bool {
	filter.Limit = math.MaxInt32
	all, err := c.of.NATS.Connz(&filter)
	if err != nil {
		return false
	}
	for _, conn := range all.Conns {
		c.Close(conn.Cid)
	}
	return true
}
