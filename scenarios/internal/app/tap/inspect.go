package tap

import (
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// The tap is the proxy that records the NATS traffic of the user's application. Some messages bypass it: those that
// the harness's load generators (drivers) publish directly to the nodes, and those that are read back from a stream
// after the run. This file describes such messages in the same way as proxied ones, so that the checkers can match
// them. It also lets callers extend what the tap extracts from each message.

// An Inspector is called with each message's payload, which the history omits. It runs with the
// tap's mutex held, so it must not call the tap. It must not retain the payload.
type Inspector func(x *history.Traffic, payload []byte)

// Describe fills in the record x from a message that did not pass through the tap, as if it had. It records nothing.
func (t *Tap) Describe(x *history.Traffic, subject string, header nats.Header, payload []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.describe(x, frameOf(subject, header, payload))
}

// RecordDriverPublish records a driver's publish that began at the given time. ack is nil for a core NATS
// publish.
func (t *Tap) RecordDriverPublish(at int64, m *nats.Msg, ack *jetstream.PubAck) {
	record := history.Traffic{At: at, Kind: history.AppDriven}
	message := frameOf(m.Subject, m.Header, m.Data)
	if ack != nil {
		record.Outcome, record.Done = history.OK, t.opts.Recorder.Now()
		record.Stream, record.Seq, record.Duplicate = ack.Stream, ack.Sequence, ack.Duplicate
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reserveEntry() { // false if the history is full
		t.describe(&record, message)
		describeRetention(&record, message) // adds the size, TTL and rollup
		t.opts.Recorder.Traffic(record)
	}
}

// frameOf builds a frame whose header and payload have the same sizes as on the wire.
func frameOf(subject string, header nats.Header, payload []byte) *frame {
	f := &frame{subject: subject, payload: payload}
	if len(header) == 0 {
		return f
	}
	f.header = []byte("NATS/1.0" + crlf)
	for name, values := range header {
		for _, value := range values {
			f.header = fmt.Appendf(f.header, "%s: %s\r\n", name, value)
		}
	}
	f.header = append(f.header, crlf...)
	return f
}

// AddRule makes the tap extract r's keys from future messages. A rule says that each message on one subject leads to a
// message on another, and a key is the value, such as an order ID, that pairs the two. An invalid rule adds no keys.
func (t *Tap) AddRule(r history.Rule) error {
	keys, err := keysOf([]history.Rule{r})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ruleKeys = append(t.ruleKeys, keys...)
	return err
}
