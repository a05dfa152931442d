package replay

import (
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
)

// This file finds stored messages whose subject length or header length is damaged.
//
// The checksum of a stored message does not cover those lengths, so a flipped bit can move bytes into or out of the
// payload unnoticed. In the Raft log, the same lengths are inside an entry's payload, which is covered. Skipping the
// entry (skip.go) would discard that intact copy, whereas a replay stores the message again.

// A loggedPayload identifies a message that the Raft log has published, and gives the length of its payload.
type loggedPayload struct {
	seq    uint64
	time   int64 // Unix nanoseconds
	length int
}

// verifyLengths returns an error if the store has a message of the tail with another payload length than the log. The
// other lengths cannot be compared, because the server may change the subject and the headers when it applies an entry.
func (t *raftLogTail) verifyLengths(messages server.StreamStore) error {
	for _, logged := range t.payloads {
		m, err := loadMsg(messages, logged.seq)
		if err != nil {
			return err
		}
		if m != nil && m.Time == logged.time && len(m.Body) != logged.length {
			return fmt.Errorf("message %d is damaged: its payload has %d bytes in the store, and %d in the log",
				logged.seq, len(m.Body), logged.length)
		}
	}
	return nil
}
