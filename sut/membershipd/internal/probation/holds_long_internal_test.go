//go:build long

package probation

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// probationOfAConsumerLeader returns a new probation of the stream S, on the one of three plain servers that leads the
// stream's consumer.
func probationOfAConsumerLeader(t *testing.T) (r *replica, consumer seam.Member) {
	var servers []*server.Server
	for _, options := range servertest.Cluster(t, 3, "") {
		servers = append(servers, servertest.Start(t, options))
	}
	js := servertest.JetStream(t, servertest.Connect(t, servers[0]))
	servertest.RetryUntil(t, "the stream and its consumer exist", func(ctx context.Context) bool {
		_, errStream := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: 3, AllowDirect: true})
		_, errConsumer := js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "c"})
		return errors.Join(errStream, errConsumer) == nil
	})
	servertest.WaitUntil(t, "a node leads the consumer", func() bool {
		return slices.ContainsFunc(servers, func(srv *server.Server) bool {
			stream, ok := seam.FindStream(srv, server.DEFAULT_GLOBAL_ACCOUNT, "S")
			if !ok {
				return false
			}
			r = &replica{local: stream, stream: stream.Member(), expiry: stream.Expiry(),
				owner: leadership.New(srv, slog.New(slog.DiscardHandler))}
			js := seam.JetStreamOf(srv)
			return slices.ContainsFunc(js.Assets(), func(a seam.Asset) bool {
				consumer = js.Member(a)
				return a.Consumer != nil && consumer.Node != nil && consumer.Node.Leader()
			})
		})
	})
	return r, consumer
}

func TestAProbationHoldsAStreamAndItsConsumers(t *testing.T) {
	t.Parallel()
	r, consumer := probationOfAConsumerLeader(t)
	isHeld := func(m seam.Member) bool { return r.owner.Holds(m, leadership.Probation) }
	if r.suspend(); !isHeld(r.stream) {
		t.Error("a suspended stream serves reads")
	}

	r.consumers = []*heldConsumer{{Member: consumer, mayLead: true}} // as at the end of a scale-up
	if r.reviewConsumers(); !isHeld(consumer) {
		t.Error("a consumer that is no longer the only voter may campaign")
	}
	servertest.WaitUntil(t, "the consumer has stepped down", func() bool { return !consumer.Node.Leader() })

	r.owner.Release(consumer, leadership.Probation)
	r.consumers = nil
	if !r.keepFromLeading(consumer) || !isHeld(consumer) {
		t.Error("a consumer with peers may campaign")
	}
}
