package semantics

import (
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file states nats-server's rules for when a message leaves a stream: by size, age, rollup or ack. The checkers
// use them to tell a legitimate removal from a loss.

// Amount is a number of which only bounds are known.
type Amount struct{ Least, Most int64 }

// Has reports whether the number may be n.
func (a Amount) Has(n int64) bool { return a.Least <= n && n <= a.Most }

// StoredBytes returns what a message counts towards max_bytes. bytes is the total size of its
// subject, headers and payload.
func StoredBytes(bytes int, headers, memory bool) int64 {
	// The bytes that nats-server adds to each message, in memStoreMsgSize and fileStoreMsgSize.
	const memoryRecord, fileRecord, headerLength = 16, 30, 4
	switch {
	case memory:
		return int64(bytes) + memoryRecord
	case headers:
		return int64(bytes) + fileRecord + headerLength
	}
	return int64(bytes) + fileRecord
}

// ParseTTL returns the value of the header Nats-TTL in ns: 0 for none, and Forever for "never". valid is false if the
// server would reject the header.
func ParseTTL(text string) (ttl int64, valid bool) {
	ttl = history.ParseTTL(text)
	if ttl < 0 { // "never"
		return Forever, true
	}
	return ttl, ttl > 0 || text == ""
}

// Lifetime returns bounds on how long a message stays in the stream before it expires. ttl is the
// per-message TTL: 0 for none, or Forever for "never".
func (c *StreamConfig) Lifetime(ttl int64) Amount {
	age := c.MaxAge
	if age <= 0 || ttl == Forever { // "never" overrides max_age
		age = Forever
	}
	switch {
	case ttl == 0:
		return Amount{Least: age, Most: age}
	case !c.AllowTTL: // a mirrored or sourced message, whose TTL may or may not apply
		return Amount{Least: min(age, ttl), Most: age}
	}
	// The server may raise a TTL to subject_delete_marker_ttl.
	longestTTL := max(ttl, c.MarkerTTL)
	return Amount{Least: min(age, ttl), Most: min(age, longestTTL)}
}

// RollUpFilter interprets a message's Nats-Rollup header. It returns the subject whose older
// messages are removed, or "" for all subjects, and whether the header requests a rollup at all.
func RollUpFilter(header, subject string) (filter string, rolls bool) {
	if strings.EqualFold(header, "sub") {
		return subject, true
	}
	return "", strings.EqualFold(header, "all")
}

// Settles reports whether a client's response to a delivery ends the consumer's interest in the message, as an ack or
// a +TERM does. Reaching max_deliver does not settle a message.
func Settles(said string) bool { return said == history.SaidAck || said == history.SaidTerm }

// ImpliesAck reports whether the ack policy may treat seq as acked although no client settled it.
// settled is the highest sequence that a client did settle.
func (c *ConsumerConfig) ImpliesAck(seq, settled uint64) bool {
	return !c.AwaitsAcks() || c.AckPolicy == AckAll && seq <= settled
}
