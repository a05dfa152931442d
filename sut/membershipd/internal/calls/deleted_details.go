package calls

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps one stream info request from exhausting the node's memory. The daemon intercepts the request before
// nats-server's handler, jsStreamInfoRequest, and either passes it on (Proceed) or answers with an error (Refuse).

// maxDeletedDetails is the most deleted messages that a stream info request may list. The server could
// not send a longer list anyway: it would exceed the 64 MiB that are buffered for a connection by
// default.
const maxDeletedDetails = 10_000_000

// limitDeletedDetails rejects a stream info request with deleted_details if the stream has too many
// deleted messages. The server would allocate eight bytes for each of them, even for a gap of billions
// of sequences that a mirror has skipped.
func (a *admission) limitDeletedDetails(c *seam.Call) {
	var s *stream
	if a.workarounds.On(workaround.DeletedDetails) && asksForDeleted(c.Body) {
		s = a.streamFor(streamName{c.Account.Name, c.Stream()})
	}
	if s == nil || !s.opened.Load() { // nothing to limit, or this node has no store for the stream
		c.Proceed()
		return
	}
	deleted := s.state().NumDeleted
	raftNode := s.replica.Group() // nil if the stream is not replicated
	if deleted <= maxDeletedDetails {
		c.Proceed()
		return
	}
	// Every replica receives the request. A follower drops it, because its leader responds.
	if followsLeader := raftNode != nil && !raftNode.Leader() && !raftNode.Leaderless(); followsLeader {
		return
	}
	a.workarounds.Count(workaround.DeletedDetails)
	c.Refuse(&server.ApiError{Code: http.StatusBadRequest, ErrCode: uint16(server.JSBadRequestErr),
		Description: fmt.Sprintf("the stream has %d deleted messages, and deleted_details lists %d at most",
			deleted, maxDeletedDetails)})
}

// asksForDeleted reports whether a stream info request sets deleted_details. Like the server's unmarshalRequest, it
// merges consecutive JSON objects into one request.
func asksForDeleted(body []byte) bool {
	var request server.JSApiStreamInfoRequest
	for objects := json.NewDecoder(bytes.NewReader(body)); objects.More(); {
		if objects.Decode(&request) != nil {
			return false // the server rejects the request
		}
	}
	return request.DeletedDetails
}
