package tap

import (
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// Inspector sees what the record leaves out of a message. It must neither keep the payload nor call
// the tap.
type Inspector func(x *history.Traffic, payload []byte)

// Describe fills in what the record keeps of a message that did not pass the tap.
func (t *Tap) Describe(x *history.Traffic, subject string, header nats.Header, payload []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.describe(x, frameOf(subject, header, payload))
}

// Driven records a message that a driver began to publish at a time. ack is nil if no stream took it.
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
		describeLife(&x, f)
		t.opts.Recorder.Traffic(x)
	}
}

// frameOf has the sizes of a message on the wire.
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

// AddRule records the keys of one more rule from now on.
func (t *Tap) AddRule(r history.Rule) error {
	keys, err := keysOf([]history.Rule{r})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keys = append(t.keys, keys...)
	return err
}
