package seam

import (
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file filters the messages that the server sends by itself: API responses and system events.

// sendQueueName is the name under which the server registers the queue of its outgoing internal messages.
const sendQueueName = "System sendQ"

// An APIResponse is a response of the JetStream API to a client.
type APIResponse struct {
	Account       *server.Account
	Subject, Body string
}

// Send sends a response that was withheld by [FilterSends].
func (a APIResponse) Send(srv *server.Server) error {
	return sendInternalAccountMsg(srv, a.Account, a.Subject, a.Body)
}

// FilterSends calls withhold for each API response of the given type, such as server.JSApiStreamCreateResponseType. If
// withhold returns true, the server does not send the response. withhold runs under the lock of the server's send
// queue, so it must not block or call the server. The filter also drops repeated [connectionCounts].
//
// A server has one such filter, so a call replaces the filter of any earlier call.
func FilterSends(srv *server.Server, kind string, withhold func(APIResponse) bool) {
	queue, ok := serverQueues.of(srv).Load(sendQueueName)
	if !ok {
		return // the server is shutting down
	}
	prefix := fmt.Sprintf(`{"type":%q`, kind)
	sent := connectionCounts{}
	sendQueue.setFilter(pointerIn[ipQueue[*pubMsg]](queue), func(m *pubMsg) bool {
		subject, sender := *sendSubject.of(m), *sendClient.of(m)
		switch body := (*sendBody.of(m)).(type) {
		case *server.AccountNumConns:
			return sent.repeats(subject, body)
		case string:
			return strings.HasPrefix(body, prefix) && sender != nil &&
				withhold(APIResponse{Account: *clientAccount.of(sender), Subject: subject, Body: body})
		}
		return false
	})
}

// connectionCounts holds the latest event that has announced an account's number of connections, by subject.
//
// The server sends that event to all nodes whenever a client joins or leaves an account. That includes the two internal
// clients of each consumer, which the number leaves out. So a watcher that comes and goes causes eight events without
// news.
type connectionCounts map[string]*server.AccountNumConns

// repeatInterval is how often an unchanged count is still announced. It must be below the server's heartbeat of 30 s.
const repeatInterval = time.Second

// repeats reports whether an event has just been sent with the same counts. Otherwise it records the event.
func (sent connectionCounts) repeats(subject string, e *server.AccountNumConns) bool {
	if !strings.HasPrefix(subject, "$SYS.") || !strings.HasSuffix(subject, ".CONNS") {
		return false // a reply to a request for the counts
	}
	last := sent[subject]
	unchanged := last != nil && last.Conns == e.Conns && last.LeafNodes == e.LeafNodes
	if unchanged && e.Time.Sub(last.Time).Abs() < repeatInterval {
		return true
	}
	sent[subject] = e
	return false
}
