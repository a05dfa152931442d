package firewall

import (
	"bytes"

	"github.com/nats-io/nats-server/v2/server"
)

// nats-server answers a request to list streams with all streams of the account. The firewall diverts such requests to
// Rules.List, which lists only the streams that the user may see.

// noCommand is passed to the server in place of a diverted request. It unsubscribes an ID that no client library uses,
// so its only effect is that a client in verbose mode still gets its +OK.
const noCommand = "UNSUB unibus.listed\r\n"

// isListRequest reports whether m is a request for a list of streams that Rules.List should answer.
func (r *Rules) isListRequest(m message) bool {
	return r.List != nil &&
		(string(m.subject) == server.JSApiStreams || string(m.subject) == server.JSApiStreamList && !r.ListsOnlyNames)
}

// inspectsUnreadable reports whether a request asks for the info of a stream whose messages the client cannot get, as a
// monitor's requests do. Such a client must not list the messages' subjects either, which include the keys of a bucket
// and the names of objects.
func (r *Rules) inspectsUnreadable(subject []byte) bool {
	stream, ok := bytes.CutPrefix(subject, []byte(readSubjects))
	return ok && r.mayPublish(string(subject)) && !r.mayPublish(readNext+string(stream)+".*") &&
		!r.mayPublish("$JS.API.STREAM.SNAPSHOT."+string(stream))
}

// divertListRequest passes a request to Rules.List, and replaces it with noCommand. The request is size bytes long. If
// only have bytes of it are buffered so far, it asks for the rest instead.
func (c *Conn) divertListRequest(r *Rules, m message, size, have int) verdict {
	if size > have {
		c.need = size
		return verdict{}
	}
	if len(m.reply) > 0 {
		r.List(string(m.subject), string(m.reply), m.payload)
	}
	return verdict{size: size, insert: []byte(noCommand)}
}
