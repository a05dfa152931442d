package fence

import (
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file has what the command and the daemon must agree on, beyond the stamp.

// Header marks a JetStream API request as coming from a restore or a move, which may change a fenced stream. It grants
// nothing: the sender still needs the permission for the request. Plain nats-server ignores it.
const Header = "Unibus-Fence"

// A Purpose is a value of [Header].
type Purpose string

const (
	// Pass is for an ordinary request.
	Pass Purpose = "pass"
	// Settle turns a STREAM.INFO request into the question whether a fenced stream has come to rest. The stream leader
	// waits briefly for that, and responds with a [Settlement].
	Settle Purpose = "settle"
	// Replace makes a STREAM.DELETE request conditional: it fails unless the stream is still Replacing.
	Replace Purpose = "replace"
	// Reserve turns a STREAM.UPDATE request without a body into a reservation of the stream's name: clients cannot create
	// the stream. It gets no response, and must be repeated every RenewalInterval.
	Reserve Purpose = "reserve"
	// Release ends a reservation in the same way.
	Release Purpose = "release"
)

// RenewalInterval is the time between two [Reserve] requests.
const RenewalInterval = time.Second

// A Settlement is the response to [Settle]. A server that does not enforce fences sends its usual stream info instead,
// which decodes as the zero Settlement.
type Settlement struct {
	Enforced bool `json:"fence_enforced"`
	// Settled means that the stream is fenced, and has applied every publish, deletion and purge that it accepted
	// before.
	Settled bool `json:"fence_settled"`
}

// Covers reports whether a fence applies to a consumer. It does not apply to the consumers of watchers, mirrors and
// sources: their owners recreate them, so they have no state to copy, and refusing them would interrupt readers.
func Covers(c *server.ConsumerConfig) bool {
	feedsStream := c.Direct || c.Sourcing
	isWatcher := c.Durable == "" && c.AckPolicy == server.AckNone
	return !feedsStream && !isWatcher
}

// Explain tells a client why a stream in this stage refuses its request, and what reopens the stream.
func (s Stage) Explain() string {
	if s == Left {
		return "it has moved to another cluster; connect to that cluster instead"
	}
	return fmt.Sprintf("'membershipd %s' has fenced it; if that command is no longer running, run it again", s.command())
}
