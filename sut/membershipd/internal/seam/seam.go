// Package seam reaches settings of the embedded nats-server that have no setter.
package seam

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// ErrServer means that this version of nats-server keeps a setting elsewhere.
var ErrServer = errors.New("this version of nats-server has other internals")

// StopRaft ends all Raft groups of a server, without the snapshots that a shutdown takes. The other
// nodes then lead.
func StopRaft(srv *server.Server) {
	stepdownRaftNodes(srv)
	shutdownRaftNodes(srv)
}

// AddPeer proposes a new member to a Raft group that the server leads.
func AddPeer(srv *server.Server, group, peer string) error {
	node := RaftNode(srv, group)
	if node == nil {
		return fmt.Errorf("the Raft group %s does not run", group)
	}
	return node.ProposeAddPeer(peer)
}

// sourceWait is long enough for a leader to answer. A mirror pauses for another ten seconds after
// its first request that had no answer.
const sourceWait = 2 * time.Second

// ShortenSourceWait makes mirrors, and streams with sources, wait two seconds for the answer to a
// request to their origin instead of 30. A request to an origin without a leader is lost, and a
// mirror meanwhile answers reads from what it has. Call it before the first server starts.
var ShortenSourceWait = sync.OnceFunc(func() { srcConsumerWaitTime = sourceWait })

// AllowAlone lets a server be the only member of its cluster. nats-server otherwise starts no Raft
// group until it has a route. So it gets the entry of another server that has no connections. Call
// it before the server starts.
func AllowAlone(srv *server.Server) {
	(*serverRoutes.of(srv))["none"] = make([]*client, *serverPoolSize.of(srv))
}
