package history

import (
	"slices"
	"strings"
)

// An APICall is what the subject of a request says.
type APICall struct {
	// API is a subject of JetStream without its prefix and names: "STREAM.PURGE", "ACK". Outside of $JS it is
	// "PUBLISH".
	API              string
	Stream, Consumer string
	Rest             string // behind the names
}

// ParseAPICall reads a subject.
func ParseAPICall(subject string) (c APICall) {
	t := strings.Split(subject, ".")
	switch {
	case len(t) < 3 || t[0] != "$JS":
		return APICall{API: "PUBLISH"}
	case t[1] == "ACK" && len(t) >= 11: // with a domain and the hash of an account
		c.API, t = t[1], t[4:]
	case t[1] == "SNAPSHOT" && t[2] == "RESTORE":
		c.API, t = "SNAPSHOT.RESTORE", t[3:]
	case t[1] != "API":
		c.API, t = t[1], t[2:]
	default:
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
