package seam

import (
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
)

// This file exchanges messages with other nodes in the system account, through the server's internal client. Unlike a
// client connection, that client works as soon as the server runs its first Raft group.

// SubscribeSystem calls handle with the body of each message that another node sends to a subject. handle runs in a
// route's read loop, so it must not block, and the body is valid only until it returns.
func SubscribeSystem(srv *server.Server, subject string, handle func(body []byte)) error {
	callback := func(_ *subscription, sender *client, _ *server.Account, _, _ string, raw []byte) {
		_, body := splitMessage(sender, raw)
		handle(body)
	}
	_, err := sysSubscribe(srv, subject, callback)
	return err
}

// PublishSystem queues a message for the other nodes. It takes ownership of body.
func PublishSystem(srv *server.Server, subject string, body []byte) {
	_ = sendInternalAccountMsg(srv, nil, subject, body) // fails only if the server is shutting down
}

// systemInbox is the format of a server's reply subjects. It takes the Raft peer ID and one more token.
const systemInbox = "$SYS._INBOX.%s.%s"

// Reachable reports whether this server has a route to the node with this Raft peer ID. It looks for the inbox to which
// every nats-server subscribes in the system account.
func Reachable(srv *server.Server, peer string) bool {
	return srv.SystemAccount().SubscriptionInterest(fmt.Sprintf(systemInbox, peer, "any"))
}
