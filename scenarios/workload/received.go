package workload

import (
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// Received records a message that an application has received from a consumer.
func (e *Env) Received(m jetstream.Msg) error {
	meta, err := m.Metadata()
	if err != nil {
		return fmt.Errorf("record a message: %w", err)
	}
	seq := meta.Sequence.Stream
	e.Recorder.Delivery(history.Delivery{Client: meta.Consumer, Kind: "pull", Target: meta.Stream, Key: m.Subject(),
		Value: fmt.Sprintf("message %d, not recorded", seq), Seq: seq, Count: meta.NumDelivered})
	return nil
}
