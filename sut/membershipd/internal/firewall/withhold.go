package firewall

import "strings"

// This file decides which of the server's messages a client does not get. nats-server checks only the subject that a
// consumer delivers to, and a client may always receive in its own inbox.

// apply takes the rules for the next write.
func (t *translator) apply(r *Rules) {
	t.denied, t.withheld = r.Denied, nil
	if r.Withheld != nil {
		t.withheld = r.Withheld()
	}
}

// leavesOut reports whether the message that begins with this MSG or HMSG line must not reach the client.
func (t *translator) leavesOut(line []byte) bool {
	if deliversDenied(t.denied, line) {
		return true
	}
	if t.withheld == nil {
		return false
	}
	stream := deliveredFrom(string(line))
	return stream != "" && t.withheld(stream)
}

// deliveredFrom returns the stream from which a consumer delivers a message, or "" for any other message. The name is
// in the reply subject, which has one of these forms:
//
//	$JS.ACK.<stream>.<consumer>.<five numbers>
//	$JS.ACK.<domain>.<account hash>.<stream>.<consumer>.<five numbers>
func deliveredFrom(line string) string {
	const replyField, shortForm = 3, 9 // MSG <subject> <sid> <reply subject> ...
	fields := strings.Fields(line)
	if len(fields) <= replyField || !strings.HasPrefix(fields[replyField], "$JS.ACK.") {
		return ""
	}
	tokens := strings.Split(fields[replyField], ".")
	if len(tokens) > shortForm {
		return tokens[4]
	}
	return tokens[2]
}
