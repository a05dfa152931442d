package firewall

import (
	"cmp"
	"crypto/tls"
	"log/slog"

	"github.com/nats-io/nats-server/v2/server"
)

// ServerPayload is the least max_payload of the server behind the firewall. nats-server restores no
// larger message, and a stream can hold larger ones than clients publish: a source adds a header to
// its copy. The accounts limit clients to Limits.Payload, and the firewall greets them with that.
const ServerPayload = 8 << 20

const (
	payloadRoom = 1 << 20 // for headers that servers add
	lineRoom    = 1 << 10 // for inboxes and reasons that the firewall adds
)

// Options say where and how the firewall accepts clients.
type Options struct {
	Address   string
	TLS       *tls.Config           // nil for plain text
	Websocket *server.WebsocketOpts // nil for none; its ways to log in have no effect
	// PerSource is how many connections an address can have, whether they have logged in or not; 0
	// means any number. So one host cannot take all connections of a node.
	PerSource int
	Limits    Limits
	Fail      func(error)  // is called if an address cannot be opened
	Log       *slog.Logger // of refused connections; nil for none
}

// Limits bound what a client sends, in bytes.
type Limits struct {
	Payload int // of a message; 0 means 1 MiB
	Line    int // of the arguments of a control line; 0 means 4 KiB
	Token   int // that CONNECT may have beyond Line
}

func (l Limits) orDefaults() Limits {
	l.Payload, l.Line = cmp.Or(l.Payload, server.MAX_PAYLOAD_SIZE), cmp.Or(l.Line, server.MAX_CONTROL_LINE_SIZE)
	return l
}

func (l Limits) serverPayload() int { return max(ServerPayload, l.Payload+payloadRoom) }

// Apply makes a server take all that the firewall lets through.
func (l Limits) Apply(o *server.Options) {
	l = l.orDefaults()
	o.MaxPayload = int32(l.serverPayload())
	pending := cmp.Or(o.MaxPending, max(server.MAX_PENDING_SIZE, 2*int64(o.MaxPayload)))
	o.MaxPending = max(pending, int64(o.MaxPayload))
	o.MaxControlLine = int32(max(l.Line, server.MAX_CONTROL_LINE_SIZE) + l.Token + lineRoom)
}
