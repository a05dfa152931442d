package firewall

import "github.com/nats-io/nats-server/v2/server"

// noCommand takes the place of a request that the node has answered. It ends a subscription that no
// library makes, so a verbose client still gets its +OK.
const noCommand = "UNSUB unibus.listed\r\n"

// lists reports whether the message is for Rules.List.
func (r *Rules) lists(m message) bool {
	return r.List != nil && (string(m.subject) == server.JSApiStreamList || string(m.subject) == server.JSApiStreams)
}

// list has a request answered that takes size bytes, of which have are read.
func (c *Conn) list(r *Rules, m message, size, have int) verdict {
	if size > have {
		c.need = size
		return verdict{}
	}
	if len(m.reply) > 0 {
		r.List(string(m.subject), string(m.reply), m.payload)
	}
	return verdict{size: size, insert: []byte(noCommand)}
}
