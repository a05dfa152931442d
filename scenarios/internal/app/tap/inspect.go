package tap

import (
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// An Inspector is called with each message's payload, which the history omits. It runs with the
// tap's mutex held, so it must not call the tap. It must not retain the payload.
type Inspector func(x *history.Traffic, payload []byte)

// Describe fills in x from a message that did not pass through the tap, as if it had.
func (t *Tap) Describe(x *history.Traffic, subject string, header nats.Header, payload []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.describe(x, frameOf(subject, header, payload))
}

// Driven records a driver's publish that began at the given time. ack is nil for a core NATS
// publish.
func (t *Tap) Driven(at int64, m *nats.Msg, ack *jetstream.PubAck) {
	x, f := history.Traffic{At: at, Kind: history.AppDriven}, frameOf(m.Subject, m.Header, m.Data)
	if ack != nil {
		x.Outcome, x.Done = history.OK, t.opts.Recorder.Now()
		x.Stream, x.Seq, x.Duplicate = ack.Stream, ack.Sequence, ack.Duplicate
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reserve() {
		t.describe(&x, f)
		describeRetention(&x, f)
		t.opts.Recorder.Traffic(x)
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

// AddRule makes the tap extract r's keys from future messages.
func (t *Tap) AddRule(r history.Rule) error {
	keys, err := keysOf([]history.Rule{r})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keys = append(t.keys, keys...)
	return err
}
