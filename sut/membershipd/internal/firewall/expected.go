package firewall

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// This file works around a nats-server bug with the Nats-Expected-Last-Msg-Id header. Version 2.15.3 checks that
// header only when it applies a replicated message (processJetStreamMsgWithBatch), and a mismatch makes every replica
// give up the stream. Nats-Expected-Last-Sequence, in contrast, is checked before replication.
//
// The firewall, which sits between each client and the embedded server, therefore translates the first header into
// the second. It reads the stream's last message. If that has the expected ID, the publish is made to expect its
// sequence, and so succeeds only if the message is still the last one. Otherwise the publish is made to expect an
// impossible sequence, and JetStream rejects it.

const (
	expectedLastSeqHeader = "Nats-Expected-Last-Sequence"
	msgIDHeader           = "Nats-Msg-Id"
	impossibleSequence    = "999999999999999999" // never reached, so JetStream answers "wrong last sequence"

	maxRecentIDs   = 8   // message IDs remembered per connection; those messages may still be in flight
	maxRecentIDLen = 256 // bytes; longer IDs are not remembered, to bound memory
	firstPollDelay = 2 * time.Millisecond
	maxPollDelay   = 512 * time.Millisecond // the delay doubles up to this, for a total of about a second
)

// Streams looks up JetStream state for the firewall. Its methods fail while JetStream is unavailable.
type Streams interface {
	// Storing returns the name of the stream that captures subject, or "" if there is none.
	Storing(subject string) (string, error)
	// Last returns the message ID and sequence of the last message that a stream still holds. The ID is "" if there is
	// none.
	Last(stream string) (id string, seq uint64, err error)
}

// headerValue returns the first value of the named header, or nil if it is absent. The name is case-sensitive.
func headerValue(headers []byte, name string) []byte {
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

// expectsID reports whether the publish m has a Nats-Expected-Last-Msg-Id header that the firewall should translate.
func (r *Rules) expectsID(m message) bool {
	if m.serverChecksID { // the workaround is off
		return false
	}
	if len(headerValue(m.headers, expectedLastIDHeader)) == 0 || r.Streams == nil {
		return false
	}
	// No stream is looked up for a subject that has wildcards, or that the client may not publish to.
	return literal(m.subject) && r.mayPublish(string(m.subject))
}

// rememberID adds the ID of a message that the client publishes to the connection's ring of recent IDs.
func (c *Conn) rememberID(headers []byte) {
	if id := headerValue(headers, msgIDHeader); len(id) > 0 && len(id) <= maxRecentIDLen {
		slot := &c.recentIDs[c.idCount%maxRecentIDs]
		*slot = append((*slot)[:0], id...)
		c.idCount++
	}
}

// expectSequence returns m's headers with the expected message ID replaced by an expected sequence.
func (c *Conn) expectSequence(s Streams, m message) ([]byte, error) {
	want, err := c.sequenceOf(s, string(m.subject), headerValue(m.headers, expectedLastIDHeader))
	if err != nil {
		return nil, err
	}
	if given := headerValue(m.headers, expectedLastSeqHeader); len(given) > 0 && string(given) != want {
		want = impossibleSequence // the client also expects a sequence, and both conditions cannot hold
	}
	var out []byte
	replaced := false
	for line := range bytes.Lines(m.headers) {
		switch {
		case !isHeader(line, expectedLastIDHeader) && !isHeader(line, expectedLastSeqHeader):
			out = append(out, line...)
		case !replaced:
			out, replaced = append(out, expectedLastSeqHeader+": "+want+"\r\n"...), true
		}
	}
	return out, nil
}

// sequenceOf returns the sequence of the last message in the stream that captures subject, if that message has the
// given ID, and otherwise impossibleSequence. If this client recently published that ID, the message may still be in
// flight, so sequenceOf polls for about a second.
func (c *Conn) sequenceOf(s Streams, subject string, id []byte) (string, error) {
	stream, err := s.Storing(subject)
	if err != nil || stream == "" {
		return impossibleSequence, err
	}
	sentRecently := slices.ContainsFunc(c.recentIDs[:], func(sent []byte) bool { return bytes.Equal(sent, id) })
	for pause := firstPollDelay; ; pause *= 2 {
		last, seq, err := s.Last(stream)
		switch {
		case err == nil && last == string(id):
			return strconv.FormatUint(seq, 10), nil
		case err != nil || !sentRecently || pause > maxPollDelay:
			return impossibleSequence, err
		}
		await.Sleep(context.Background(), pause)
	}
}
