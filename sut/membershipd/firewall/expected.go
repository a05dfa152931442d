package firewall

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// nats-server 2.15.3 checks "Nats-Expected-Last-Msg-Id" only when it applies a message, and one that
// does not match makes every replica give the stream up. It checks an expected sequence before it
// replicates. So the firewall never passes the first header. It reads the stream's last message, and
// asks for its sequence instead: the publish succeeds only if that message is still the last one.
const (
	lastSequence = "Nats-Expected-Last-Sequence"
	msgID        = "Nats-Msg-Id"
	noSequence   = "999999999999999999" // of no stream, so JetStream answers "wrong last sequence"

	recentIDs = 8 // of a client's own messages, which may still be on their way into the stream
	firstLook = 2 * time.Millisecond
	lastLook  = 512 * time.Millisecond // the pauses double, so they take a second together
)

// Streams tells where messages are stored. It fails while JetStream does not answer.
type Streams interface {
	// Storing returns the stream that stores what is published to the subject, or "".
	Storing(subject string) (string, error)
	// Last returns the id and the sequence of the last message that a stream still holds. The id is
	// "" if there is none.
	Last(stream string) (id string, seq uint64, err error)
}

// header returns the first value of a header, and nothing if there is none.
func header(headers []byte, name string) []byte {
	for line := range bytes.Lines(headers) {
		if isHeader(line, name) {
			return bytes.Trim(line[len(name)+1:], " \t\r\n")
		}
	}
	return nil
}

func isHeader(line []byte, name string) bool {
	return len(line) > len(name) && line[len(name)] == ':' && string(line[:len(name)]) == name
}

// expectsID reports whether the message has an expected id that can be translated.
func (r *Rules) expectsID(m message) bool {
	return !m.passesID && len(header(m.headers, lastMsgID)) > 0 && r.Streams != nil && literal(m.subject) &&
		r.mayPublish(string(m.subject))
}

// rememberID notes the id of a message that the client publishes.
func (c *Conn) rememberID(headers []byte) {
	if id := header(headers, msgID); len(id) > 0 && len(id) <= maxReason {
		slot := &c.ids[c.identified%recentIDs]
		*slot = append((*slot)[:0], id...)
		c.identified++
	}
}

// expectSequence returns the headers of m with an expected sequence in the place of the expected id.
func (c *Conn) expectSequence(s Streams, m message) ([]byte, error) {
	want, err := c.sequenceOf(s, string(m.subject), header(m.headers, lastMsgID))
	if err != nil {
		return nil, err
	}
	if own := header(m.headers, lastSequence); len(own) > 0 && string(own) != want {
		want = noSequence // both must hold
	}
	var out []byte
	replaced := false
	for line := range bytes.Lines(m.headers) {
		switch {
		case !isHeader(line, lastMsgID) && !isHeader(line, lastSequence):
			out = append(out, line...)
		case !replaced:
			out, replaced = append(out, lastSequence+": "+want+"\r\n"...), true
		}
	}
	return out, nil
}

// sequenceOf returns the sequence of the last message of the subject's stream if it has that id, and
// else noSequence. It waits for a message that the client has just published itself.
func (c *Conn) sequenceOf(s Streams, subject string, id []byte) (string, error) {
	stream, err := s.Storing(subject)
	if err != nil || stream == "" {
		return noSequence, err
	}
	own := slices.ContainsFunc(c.ids[:], func(sent []byte) bool { return bytes.Equal(sent, id) })
	for pause := firstLook; ; pause *= 2 {
		last, seq, err := s.Last(stream)
		switch {
		case err == nil && last == string(id):
			return strconv.FormatUint(seq, 10), nil
		case err != nil || !own || pause > lastLook:
			return noSequence, err
		}
		await.Sleep(context.Background(), pause)
	}
}
