package history

import (
	"slices"
	"strings"
)

// This file parses the subjects of the requests in a run's history, so that checkers and scripts can tell which
// JetStream operation a request was, and on which stream and consumer.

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
	// An ack subject has this many tokens or more if it includes a domain and an account hash.
	const longAckTokens = 11
	tokens := strings.Split(subject, ".")
	switch {
	case len(tokens) < 3 || tokens[0] != "$JS":
		return APICall{API: "PUBLISH"}
	case tokens[1] == "ACK" && len(tokens) >= longAckTokens: // $JS.ACK.<domain>.<account hash>.<stream>...
		c.API, tokens = tokens[1], tokens[4:]
	case tokens[1] == "SNAPSHOT" && tokens[2] == "RESTORE":
		c.API, tokens = "SNAPSHOT.RESTORE", tokens[3:]
	case tokens[1] != "API": // for example, the short form $JS.ACK.<stream>.<consumer>...
		c.API, tokens = tokens[1], tokens[2:]
	default:
		// Operation names have two tokens (STREAM.INFO), or three for a few groups (STREAM.MSG.GET).
		nameEnd := min(4, len(tokens))
		if nameEnd < len(tokens) && slices.Contains([]string{"MSG", "LEADER", "PEER", "DURABLE"}, tokens[3]) {
			nameEnd++
		}
		c.API, tokens = strings.Join(tokens[2:nameEnd], "."), tokens[nameEnd:]
	}
	if len(tokens) > 0 {
		c.Stream, tokens = tokens[0], tokens[1:]
	}
	if len(tokens) > 0 && (c.API == "ACK" || strings.HasPrefix(c.API, "CONSUMER.")) {
		c.Consumer, tokens = tokens[0], tokens[1:]
	}
	c.Rest = strings.Join(tokens, ".")
	return c
}
