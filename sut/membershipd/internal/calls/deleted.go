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

// maxDeletedDetails is more than the server can send: with their commas, as many sequences exceed the 64 MiB that it
// queues for a connection by default.
const maxDeletedDetails = 10_000_000

// limitDeleted refuses to list the deleted messages of a stream that has too many. The server would ask for eight
// bytes of memory for each, also in a gap of billions that a mirror has skipped.
func (a *admission) limitDeleted(c *seam.Call) {
	var s *stream
	if a.set.On(workaround.DeletedDetails) && asksForDeleted(c.Body) {
		s = a.watch(streamName{c.Account.Name, c.Stream()})
	}
	if s == nil || !s.opened.Load() {
		c.Proceed()
		return
	}
	switch deleted, node := s.state().NumDeleted, s.replica.Group(); {
	case deleted <= maxDeletedDetails:
		c.Proceed()
	case node == nil || node.Leader() || node.Leaderless():
		a.set.Count(workaround.DeletedDetails)
		c.Refuse(&server.ApiError{Code: http.StatusBadRequest, ErrCode: uint16(server.JSBadRequestErr),
			Description: fmt.Sprintf("the stream has %d deleted messages, and deleted_details lists %d at most",
				deleted, maxDeletedDetails)})
	}
}

// asksForDeleted reads several objects as one request, as the server does.
func asksForDeleted(body []byte) bool {
	var request server.JSApiStreamInfoRequest
	for objects := json.NewDecoder(bytes.NewReader(body)); objects.More(); {
		if objects.Decode(&request) != nil {
			return false // the server answers it
		}
	}
	return request.DeletedDetails
}
