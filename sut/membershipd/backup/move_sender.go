package backup

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file tells whether a stream at the source of a move is still served by the process that sent its copy. Only then
// does a missing message mean that a client has deleted it (move_removals.go).

// senderIDLength is how much of a random server ID is kept. The ID must fit into the stream's description.
const senderIDLength = 12

// wasCopiedFrom reports whether there is evidence that the stream's leader in s has sent the copy, and has not
// restarted since. currentID is the result of [leaderID], requested after s.
func (t *transfer) wasCopiedFrom(s *streamDetails, currentID string) bool {
	now := s.leadership()
	switch {
	case t.spool != nil && now != t.spool.before.leadership():
		return false
	case t.senderID != "" && currentID != "" && t.senderID != currentID:
		return false
	case now.since.IsZero():
		return t.senderID != "" && currentID != ""
	}
	// If an earlier run made the copy, only a leader from before the fence is known to have sent it.
	return t.spool != nil || now.since.Before(s.stamp.Since)
}

// A leadership is one term of a stream's leader. Not every release reports its beginning.
type leadership struct {
	leader string
	since  time.Time
}

func (s *streamDetails) leadership() (l leadership) {
	if s.Cluster == nil {
		return l
	}
	if l.leader = s.Cluster.Leader; s.Cluster.LeaderSince != nil {
		l.since = s.Cluster.LeaderSince.UTC()
	}
	return l
}

// leaderID returns the start of the ID of the server that leads the stream, or "" if it does not tell. A server gets a
// new ID when it restarts, which nothing else shows for a stream with one replica.
func leaderID(ctx context.Context, c *control.Client, s *streamDetails) string {
	id := serverID(ctx, c, s.leadership().leader)
	return id[:min(len(id), senderIDLength)]
}

func serverID(ctx context.Context, c *control.Client, name string) string {
	if c.Conn().ConnectedClusterName() == "" || c.Conn().ConnectedServerName() == name {
		return c.Conn().ConnectedServerId()
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	// Every account may list its own connections, and the response names the server.
	filter := server.EventFilterOptions{Name: name, ExactMatch: true}
	request, _ := json.Marshal(server.ConnzEventOptions{ConnzOptions: server.ConnzOptions{Limit: 1}, // cannot fail
		EventFilterOptions: filter})
	var response struct {
		Server server.ServerInfo `json:"server"`
	}
	err := send(ctx, c, &nats.Msg{Subject: "$SYS.REQ.ACCOUNT.PING.CONNZ", Data: request}, &response)
	if err != nil || response.Server.Name != name {
		return ""
	}
	return response.Server.ID
}
