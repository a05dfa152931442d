package history

import (
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// This file defines how the history records raw NATS messages. Clients record what they sent and received without
// interpreting it, and the checkers decode it after the run.

// Kinds of operations that are recorded in wire form, see [Wire]. Key is the subject. Responses are
// not interpreted: the outcome OK means only that one arrived, even if it is an error.
const (
	// Sent is a publish or a request, with its responses. A publish without a reply subject is OK once
	// the server has answered a subsequent PING.
	Sent Kind = "sent"
	// Subscribe is OK once the server has answered a subsequent PING. Value is the queue group.
	Subscribe Kind = "subscribe"
	// Unsubscribe ends the subscription whose operation has the id Prev.
	Unsubscribe Kind = "unsubscribe"
	// Received is a message for the subscription whose operation has the id Prev.
	Received Kind = "received"
)

// Pad is the byte that clients prepend to enlarge a payload. They prepend a multiple of three
// bytes, so that the padding and the rest of the payload encode to separate base64 groups. That
// lets the history omit the padding even where a JSON response embeds the payload in base64.
const Pad = '.'

// Wire is what one operation sent and received.
type Wire struct {
	Account string `json:"account,omitempty"` // the client's account; "" for the default account
	Message        // the message sent or, for [Received], the message received
	// Answers holds the responses in order of arrival. Pull requests and batched direct gets can have
	// several.
	Answers []Message `json:"answers,omitempty"`
}

// Message is one NATS message.
type Message struct {
	At      int64               `json:"at,omitempty"`      // when an answer arrived
	Subject string              `json:"subject,omitempty"` // of an answer; "" for the inbox
	Reply   string              `json:"reply,omitempty"`   // of a message that arrived
	Header  map[string][]string `json:"header,omitempty"`  // a status is in "Status" and "Description"
	// Data is the payload without padding. The padding of a stored message embedded in a JSON response
	// is removed too.
	Data    string `json:"data,omitempty"`
	Padding int    `json:"padding,omitempty"` // how many [Pad] bytes are left out

	// Binary replaces Data in a history file if the payload is not UTF-8, which a JSON string cannot hold. In memory
	// the payload is always in Data, and Binary is nil.
	Binary []byte `json:"binary,omitempty"`
}

// withBinaryPayloads returns op, or a copy of op whose binary payloads are moved to [Message.Binary].
func withBinaryPayloads(op *Op) *Op {
	isBinary := func(m Message) bool { return !utf8.ValidString(m.Data) }
	if op.Wire == nil || !isBinary(op.Wire.Message) && !slices.ContainsFunc(op.Wire.Answers, isBinary) {
		return op
	}
	stored := *op
	stored.Wire = new(*op.Wire)
	stored.Wire.Answers = slices.Clone(op.Wire.Answers)
	stored.Wire.eachMessage(func(m *Message) {
		if isBinary(*m) {
			m.Data, m.Binary = "", []byte(m.Data)
		}
	})
	return &stored
}

// restoreBinary undoes withBinaryPayloads.
func restoreBinary(op *Op) {
	if op.Wire == nil {
		return
	}
	op.Wire.eachMessage(func(m *Message) {
		if m.Binary != nil {
			m.Data, m.Binary = string(m.Binary), nil
		}
	})
}

func (w *Wire) eachMessage(visit func(*Message)) {
	visit(&w.Message)
	for i := range w.Answers {
		visit(&w.Answers[i])
	}
}

// Get returns the first value of a header, or "".
func (m Message) Get(header string) string {
	if values := m.Header[header]; len(values) > 0 {
		return values[0]
	}
	return ""
}

// ParseTTL converts a Nats-TTL header value to [Op.TTL]: nanoseconds, truncated to whole seconds,
// or -1 for "never". It returns 0 for a value that servers reject. Like nats-server's
// parseMessageTTL, it accepts a duration of at least a second, or a number of seconds.
func ParseTTL(header string) int64 {
	if strings.EqualFold(header, "never") {
		return -1
	}
	if d, err := time.ParseDuration(header); err == nil {
		return int64(max(d, 0).Truncate(time.Second))
	}
	seconds, err := strconv.ParseUint(header, 10, 32)
	if err != nil {
		return 0
	}
	return int64(seconds) * int64(time.Second)
}
