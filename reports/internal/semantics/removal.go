package semantics

import (
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// Amount is a number of which only bounds are known.
type Amount struct{ Least, Most int64 }

// Has reports whether the number may be n.
func (a Amount) Has(n int64) bool { return a.Least <= n && n <= a.Most }

// StoredBytes returns what a message counts towards max_bytes, given its subject, headers and payload.
func StoredBytes(bytes int, headers, memory bool) int64 {
	const memoryRecord, fileRecord, headerLength = 16, 30, 4
	switch {
	case memory:
		return int64(bytes) + memoryRecord
	case headers:
		return int64(bytes) + fileRecord + headerLength
	}
	return int64(bytes) + fileRecord
}

// ParseTTL returns the value of the header Nats-TTL in ns: 0 for none, and Forever for "never".
func ParseTTL(text string) (ttl int64, valid bool) {
	ttl = history.ParseTTL(text)
	if ttl < 0 {
		return Forever, true
	}
	return ttl, ttl > 0 || text == ""
}

// Life returns how long a message with a TTL, or with 0, stays in the stream.
func (c *StreamConfig) Life(ttl int64) Amount {
	age := c.MaxAge
	if age <= 0 || ttl == Forever {
		age = Forever
	}
	switch {
	case ttl == 0:
		return Amount{age, age}
	case !c.AllowTTL: // of a copy
		return Amount{min(age, ttl), age}
	}
	return Amount{min(age, ttl), min(age, max(ttl, c.MarkerTTL))}
}

// RollUpFilter returns the subject whose older messages a value of Nats-Rollup removes; "" for all.
func RollUpFilter(header, subject string) (filter string, rolls bool) {
	if strings.EqualFold(header, "sub") {
		return subject, true
	}
	return "", strings.EqualFold(header, "all")
}

// Settles reports whether a consumer is done with a message after an answer, see [history.Said]. It is
// not done with one that has only reached max_deliver.
func Settles(said string) bool { return said == history.SaidAck || said == history.SaidTerm }

// Passes reports whether a consumer may be done with a sequence that no reader has settled, given the
// highest one that they have.
func (c *ConsumerConfig) Passes(seq, settled uint64) bool {
	return !c.AwaitsAcks() || c.AckPolicy == AckAll && seq <= settled
}
