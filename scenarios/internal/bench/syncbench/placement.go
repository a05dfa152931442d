package syncbench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// This file puts a work queue's consumer leader on the same node for every server that is compared.
//
// The stream leader proposes the removal of each acknowledged job. To do so it takes the lock of the stream's Raft
// node (raft.ForwardProposal), which is held during each sync of the log. If the same node leads the consumer, the
// confirmations of later acks wait behind that lock, and a slow disk allows about one job per sync. nats-server picks
// both leaders at random, so without a fixed placement the benchmark would compare the servers' luck.

var errLeaderMoving = errors.New("the consumer's leader is not yet on the wanted node")

// placeConsumer creates the work queue's consumer. It returns nil if the consumer leader is where l.leadersApart wants
// it. Otherwise it asks that leader to step down and returns an error, so the caller must retry.
func (l load) placeConsumer(ctx context.Context, t *target) error {
	js := t.conns[0]
	stream, err := js.Stream(ctx, l.stream(0))
	if err != nil {
		return err
	}
	consumer, err := stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: workerConsumer})
	if err != nil {
		return err
	}
	streamGroup, consumerGroup := stream.CachedInfo().Cluster, consumer.CachedInfo().Cluster
	if streamGroup == nil || consumerGroup == nil || streamGroup.Leader == "" || consumerGroup.Leader == "" {
		return errLeaderMoving
	}
	if apart := streamGroup.Leader != consumerGroup.Leader; apart == l.leadersApart {
		return nil
	}
	var request []byte // without a preference, any other replica takes over
	if !l.leadersApart {
		request, err = json.Marshal(map[string]map[string]string{"placement": {"preferred": streamGroup.Leader}})
		if err != nil {
			return err
		}
	}
	subject := fmt.Sprintf("$JS.API.CONSUMER.LEADER.STEPDOWN.%s.%s", l.stream(0), workerConsumer)
	reply, err := js.Conn().RequestWithContext(ctx, subject, request)
	if err != nil {
		return err
	}
	return fmt.Errorf("%w; the step-down was answered with %s", errLeaderMoving, reply.Data)
}
