package firewall

import (
	"cmp"
	"crypto/tls"
	"log/slog"

	"github.com/nats-io/nats-server/v2/server"
)

// This file defines the settings of the firewall, the proxy in front of the embedded nats-server that checks what
// clients send. The firewall and the server both limit sizes, and the server's limits must be the higher ones.

// ServerPayload is the minimum max_payload of the server behind the firewall. The server needs a higher limit than its
// clients, because it does not restore messages above max_payload, and a stream can hold larger messages than clients
// publish: sourcing adds a header, for example. Clients are held to Limits.Payload by their account's limit, and the
// firewall advertises that value in INFO.
const ServerPayload = 8 << 20

const (
	payloadRoom = 1 << 20 // for headers that servers add
	lineRoom    = 1 << 10 // for inboxes and reasons that the firewall adds
)

// Options configures the firewall's client listeners.
type Options struct {
	Address   string
	TLS       *tls.Config           // nil for plain text
	Websocket *server.WebsocketOpts // nil disables websockets; the authentication fields are ignored
	// PerSource limits the connections from one IP address, whether or not they have logged in, so that one host
	// cannot use up all of a node's connections. Zero means no limit.
	PerSource int
	Limits    Limits
	Fail      func(error)  // called if a listener cannot be opened or fails
	Log       *slog.Logger // logs refused connections; may be nil
}

// Limits are the size limits for what a client sends, in bytes.
type Limits struct {
	Payload int // message size; 0 means 1 MiB
	Line    int // length of a control line's arguments; 0 means 4 KiB
	Token   int // extra length allowed in CONNECT, for a token
}

func (l Limits) orDefaults() Limits {
	l.Payload, l.Line = cmp.Or(l.Payload, server.MAX_PAYLOAD_SIZE), cmp.Or(l.Line, server.MAX_CONTROL_LINE_SIZE)
	return l
}

func (l Limits) serverPayload() int { return max(ServerPayload, l.Payload+payloadRoom) }

// Apply sets the server's size limits so that it accepts everything that the firewall lets through.
func (l Limits) Apply(o *server.Options) {
	l = l.orDefaults()
	o.MaxPayload = int32(l.serverPayload())
	defaultPending := max(server.MAX_PENDING_SIZE, 2*int64(o.MaxPayload))
	pending := cmp.Or(o.MaxPending, defaultPending)
	o.MaxPending = max(pending, int64(o.MaxPayload)) // the server refuses a max_pending below max_payload
	o.MaxControlLine = int32(max(l.Line, server.MAX_CONTROL_LINE_SIZE) + l.Token + lineRoom)
}
