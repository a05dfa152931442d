package embedded

import (
	"math"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// routeGrace is the time allowed for clients' last messages to be forwarded over the routes.
const routeGrace = 500 * time.Millisecond

// Clients gives access to a server's client connections.
type Clients struct{ owner *Server }

// Clients returns the server's client connections.
func (s *Server) Clients() Clients { return Clients{s} }

// Open implements users.Connections.
func (c Clients) Open(cid uint64) bool { return c.owner.NATS.GetClient(cid) != nil }

// Close implements users.Connections. It does nothing if the connection is already gone.
func (c Clients) Close(cid uint64) { _ = c.owner.NATS.DisconnectClientByID(cid) }

// CloseKey closes all connections that logged in with the given public key.
func (c Clients) CloseKey(key string) { c.closeEach(server.ConnzOptions{Username: true, User: key}) }

// CloseAll disconnects clients while the routes are still open. A server that shuts down closes
// both at once, and loses messages that it had accepted but not forwarded.
func (c Clients) CloseAll() {
	if c.closeEach(server.ConnzOptions{}) {
		<-time.After(routeGrace)
	}
}

// closeEach closes the connections that match filter. It returns false if the server cannot list its connections.
func (c Clients) closeEach(filter server.ConnzOptions) bool {
	filter.Limit = math.MaxInt32
	all, err := c.owner.NATS.Connz(&filter)
	if err != nil {
		return false
	}
	for _, conn := range all.Conns {
		c.Close(conn.Cid)
	}
	return true
}
