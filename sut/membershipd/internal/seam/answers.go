package seam

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// Answer is a message of the JetStream API to a client.
type Answer struct {
	Account       *server.Account
	Subject, Body string
}

// Send sends an answer that was withheld.
func (a Answer) Send(srv *server.Server) error {
	return sendInternalAccountMsg(srv, a.Account, a.Subject, a.Body)
}

// WithholdAnswers asks withhold about each answer of a type such as server.JSApiStreamCreateResponseType. It replaces
// the function of an earlier call. withhold must not block, nor call the server.
func WithholdAnswers(srv *server.Server, kind string, withhold func(Answer) bool) {
	queue, ok := serverQueues.of(srv).Load(sendQueueName)
	if !ok {
		return // the server stops
	}
	prefix := fmt.Sprintf(`{"type":%q`, kind)
	sendQueue.sieve(pointerIn[ipQueue[*pubMsg]](queue), func(m *pubMsg) bool {
		text, _ := (*sendBody.of(m)).(string)
		return strings.HasPrefix(text, prefix) && *sendClient.of(m) != nil &&
			withhold(Answer{*clientAccount.of(*sendClient.of(m)), *sendSubject.of(m), text})
	})
}

const sendQueueName = "System sendQ"
