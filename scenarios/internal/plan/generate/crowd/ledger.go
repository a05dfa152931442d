package crowd

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"
)

// A ledger has what the clients of one stream have seen. No two messages have the same body.
type ledger struct {
	sent atomic.Uint64

	mu       sync.Mutex
	last     uint64 // the highest sequence in any answer
	messages map[uint64]message
	taken    map[string]bool // by the worker, by body
	done     map[string]bool // the server has confirmed the worker's ack
}

type message struct{ subject, body string }

// contents is what a stream has.
type contents struct {
	last     uint64
	messages []jetstream.RawStreamMsg
}

func newLedger() *ledger {
	return &ledger{messages: map[uint64]message{}, taken: map[string]bool{}, done: map[string]bool{}}
}

func (l *ledger) reached(seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = max(l.last, seq)
}

func (l *ledger) saw(seq uint64, subject string, body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last, l.messages[seq] = max(l.last, seq), message{subject, string(body)}
}

func (l *ledger) delivered(seq uint64, subject string, body []byte) {
	l.saw(seq, subject, body)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken[string(body)] = true
}

func (l *ledger) finished(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.done[string(body)] = true
}

// compare returns how many messages clients have seen, the sequences that the stream lacks without a reason in its
// settings, and those of finished jobs that it has.
func (l *ledger) compare(c contents, config jetstream.StreamConfig) (saw int, gone, back []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue := config.Retention == jetstream.WorkQueuePolicy
	has, latest := map[uint64]string{}, map[string]uint64{}
	for _, m := range c.messages {
		has[m.Sequence], latest[m.Subject] = string(m.Data), m.Sequence
		if queue && l.done[string(m.Data)] {
			back = append(back, m.Sequence)
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(l.messages)) {
		switch m := l.messages[seq]; {
		case has[seq] == m.body, seq > c.last: // see below
		case has[seq] != "": // another message has its sequence
			gone = append(gone, seq)
		case config.MaxMsgs > 0 && seq+uint64(config.MaxMsgs) <= c.last:
		case config.MaxMsgsPerSubject == 1 && latest[m.subject] > seq:
		case queue && l.taken[m.body]:
		default:
			gone = append(gone, seq)
		}
	}
	for seq := c.last + 1; seq <= l.last; seq++ {
		gone = append(gone, seq)
	}
	return len(l.messages), gone, back
}

// undelivered returns the sequences that the worker has never got.
func (l *ledger) undelivered(c contents) (seqs []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range c.messages {
		if !l.taken[string(m.Data)] {
			seqs = append(seqs, m.Sequence)
		}
	}
	return seqs
}
