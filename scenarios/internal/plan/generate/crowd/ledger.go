package crowd

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"
)

// The ledger finds messages that a crash lost. Whatever a client has seen, in an ack, a read or a delivery, must still
// be in the stream after the restart, unless a limit or the retention policy removed it. The worker is the client that
// consumes the stream and acknowledges every delivery.

// A ledger notes what the clients of one stream have seen. Message bodies are unique, so a body identifies a message
// even if the server reuses its sequence after a crash.
type ledger struct {
	sent atomic.Uint64 // counts the messages, to make each body unique

	mu              sync.Mutex
	last            uint64             // the highest sequence in any answer
	messages        map[uint64]message // by stream sequence
	deliveredBodies map[string]bool    // messages that the worker received
	ackedBodies     map[string]bool    // the server has confirmed the worker's ack
}

type message struct{ subject, body string }

// contents is a stream's last sequence and its stored messages.
type contents struct {
	last     uint64
	messages []jetstream.RawStreamMsg
}

func newLedger() *ledger {
	return &ledger{messages: map[uint64]message{}, deliveredBodies: map[string]bool{}, ackedBodies: map[string]bool{}}
}

func (l *ledger) sawSequence(seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = max(l.last, seq)
}

func (l *ledger) saw(seq uint64, subject string, body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = max(l.last, seq)
	l.messages[seq] = message{subject: subject, body: string(body)}
}

func (l *ledger) delivered(seq uint64, subject string, body []byte) {
	l.saw(seq, subject, body)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deliveredBodies[string(body)] = true
}

func (l *ledger) ackConfirmed(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ackedBodies[string(body)] = true
}

// compare checks the stream's contents against the ledger. It returns the number of messages that clients saw, the
// sequences that are missing although config does not allow their removal, and the sequences of work queue messages
// that are present although their ack was confirmed.
func (l *ledger) compare(c contents, config jetstream.StreamConfig) (saw int, lost, returned []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	isWorkQueue := config.Retention == jetstream.WorkQueuePolicy
	storedBodies := map[uint64]string{}
	lastSeqOfSubject := map[string]uint64{}
	for _, m := range c.messages {
		storedBodies[m.Sequence] = string(m.Data)
		lastSeqOfSubject[m.Subject] = m.Sequence
		if isWorkQueue && l.ackedBodies[string(m.Data)] {
			returned = append(returned, m.Sequence)
		}
	}
	mayBeRemoved := func(seq uint64, m message) bool {
		evicted := config.MaxMsgs > 0 && seq+uint64(config.MaxMsgs) <= c.last
		replaced := config.MaxMsgsPerSubject == 1 && lastSeqOfSubject[m.subject] > seq
		mayBeAcked := isWorkQueue && l.deliveredBodies[m.body] // even an unconfirmed ack may have removed it
		return evicted || replaced || mayBeAcked
	}
	for _, seq := range slices.Sorted(maps.Keys(l.messages)) {
		seen, stored := l.messages[seq], storedBodies[seq]
		if stored == seen.body || seq > c.last { // the next loop reports the sequences past the end
			continue
		}
		if seqWasReused := stored != ""; seqWasReused || !mayBeRemoved(seq, seen) {
			lost = append(lost, seq)
		}
	}
	// No removal lowers a stream's last sequence, so every higher sequence that a client saw was lost.
	for seq := c.last + 1; seq <= l.last; seq++ {
		lost = append(lost, seq)
	}
	return len(l.messages), lost, returned
}

// undelivered returns the sequences in c whose messages were never delivered.
func (l *ledger) undelivered(c contents) (seqs []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range c.messages {
		if !l.deliveredBodies[string(m.Data)] {
			seqs = append(seqs, m.Sequence)
		}
	}
	return seqs
}
