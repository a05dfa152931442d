package firewall

import (
	"bytes"

	"github.com/nats-io/nats-server/v2/server"
)

// A message with the header Nats-Schedule makes its stream publish in the client's place, possibly for ever. The
// firewall records the client's user in the message, so that the stream can check the user's permissions each time.

// ScheduleOwnerHeader names the user who published a schedule. nats-server leaves all headers that begin with
// "Nats-Schedule" out of the messages that a schedule produces.
const ScheduleOwnerHeader = "Nats-Schedule-Owner"

// ownSchedule returns the headers of a schedule with the client's user under ScheduleOwnerHeader, in place of any value
// from the client. It returns nil if there is nothing to change.
func (r *Rules) ownSchedule(m message) []byte {
	if r.Owner == "" || len(headerValue(m.headers, server.JSSchedulePattern)) == 0 {
		return nil
	}
	var headers []byte
	for line := range bytes.Lines(m.headers) {
		switch {
		case headers == nil: // the version line
			headers = append(append(headers, line...), ScheduleOwnerHeader+": "+r.Owner+"\r\n"...)
		case !isHeader(line, ScheduleOwnerHeader):
			headers = append(headers, line...)
		}
	}
	return headers
}
