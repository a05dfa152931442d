package tap

import (
	"fmt"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/history"
)

// Inspector sees what the record leaves out of a message. It must neither keep the payload nor call
// the tap.
type Inspector func(x *history.Traffic, payload []byte)

// Describe fills in what the record keeps of a message that did not pass the tap.
func (t *Tap) Describe(x *history.Traffic, subject string, header nats.Header, payload []byte) {
	f := frame{subject: subject, payload: payload, header: []byte(crlf)}
	for name, values := range header {
		for _, value := range values {
			f.header = fmt.Appendf(f.header, "%s:%s\r\n", name, value)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.describe(x, &f)
}

// AddRule records the keys of one more rule from now on.
func (t *Tap) AddRule(r history.Rule) error {
	keys, err := keysOf([]history.Rule{r})
	t.mu.Lock()
	defer t.mu.Unlock()
	t.keys = append(t.keys, keys...)
	return err
}
