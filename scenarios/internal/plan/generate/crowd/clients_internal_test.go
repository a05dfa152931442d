package crowd

import (
	"context"
	"errors"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// closedConsumer is a consumer whose connection is closed.
type closedConsumer struct{ jetstream.Consumer }

func (closedConsumer) Consume(jetstream.MessageHandler, ...jetstream.PullConsumeOpt) (jetstream.ConsumeContext, error) {
	return nil, nats.ErrConnectionClosed
}

func TestConsumerThatCannotStartIsAnError(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // keeps the readers from making requests
	s := &Stream{consumer: closedConsumer{}, ledger: newLedger()}
	if err := s.Work(ctx); !errors.Is(err, nats.ErrConnectionClosed) {
		t.Errorf("work without the worker: %v", err)
	}
	s.nonAckingConsumer = closedConsumer{}
	if skipped, err := s.notRedelivered(ctx, contents{}); !errors.Is(err, nats.ErrConnectionClosed) {
		t.Errorf("redelivery without the holder: skipped %v, %v", skipped, err)
	}
}
