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
	if s == nil || !s.opened.Load() {
		c.Proceed()
		return
	}
	// If no case matches, this node is a follower. It drops the request, and the leader responds.
	switch deleted, node := s.state().NumDeleted, s.replica.Group(); {
	case deleted <= maxDeletedDetails:
		c.Proceed()
	case node == nil || node.Leader() || node.Leaderless():
		a.workarounds.Count(workaround.DeletedDetails)
		c.Refuse(&server.ApiError{Code: http.StatusBadRequest, ErrCode: uint16(server.JSBadRequestErr),
			Description: fmt.Sprintf("the stream has %d deleted messages, and deleted_details lists %d at most",
				deleted, maxDeletedDetails)})
	}
}

// asksForDeleted reports whether a stream info request sets deleted_details. Like the server, it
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
