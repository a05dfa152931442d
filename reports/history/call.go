package history

import (
	"slices"
	"strings"
)

// An APICall is the parsed subject of a request.
type APICall struct {
	// API is the JetStream operation without prefix or names, such as "STREAM.PURGE" or "ACK". It is
	// "PUBLISH" for subjects outside $JS.
	API              string
	Stream, Consumer string
	Rest             string // the tokens after the stream and consumer names
}

// ParseAPICall parses a subject. For example, "$JS.API.CONSUMER.MSG.NEXT.ORDERS.billing" has the
// API "CONSUMER.MSG.NEXT", the stream "ORDERS" and the consumer "billing".
func ParseAPICall(subject string) (c APICall) {
	t := strings.Split(subject, ".")
	switch {
	case len(t) < 3 || t[0] != "$JS":
		return APICall{API: "PUBLISH"}
	case t[1] == "ACK" && len(t) >= 11: // $JS.ACK.<domain>.<account hash>.<stream>...
		c.API, t = t[1], t[4:]
	case t[1] == "SNAPSHOT" && t[2] == "RESTORE":
		c.API, t = "SNAPSHOT.RESTORE", t[3:]
	case t[1] != "API":
		c.API, t = t[1], t[2:]
	default:
		// Operation names have two tokens (STREAM.INFO), or three for a few groups (STREAM.MSG.GET).
		n := min(4, len(t))
		if n < len(t) && slices.Contains([]string{"MSG", "LEADER", "PEER", "DURABLE"}, t[3]) {
			n++
		}
		c.API, t = strings.Join(t[2:n], "."), t[n:]
	}
	if len(t) > 0 {
		c.Stream, t = t[0], t[1:]
	}
	if len(t) > 0 && (c.API == "ACK" || strings.HasPrefix(c.API, "CONSUMER.")) {
		c.Consumer, t = t[0], t[1:]
	}
	c.Rest = strings.Join(t, ".")
	return c
}
