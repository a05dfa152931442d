//go:build long

package membershipd

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

var retentions = []jetstream.RetentionPolicy{jetstream.LimitsPolicy, jetstream.WorkQueuePolicy,
	jetstream.InterestPolicy}

// streamCases runs subtests side by side, each on a stream of its own.
type streamCases struct {
	sync.WaitGroup
	t *testing.T
	c *inProcess
}

func (all *streamCases) run(cfg jetstream.StreamConfig, test func(*comparedStream)) {
	all.Go(func() { all.t.Run(cfg.Name, func(t *testing.T) { test(newComparedStream(t, all.c, cfg)) }) })
}

// TestAHealedReplicaDeliversAll lets the server draw conclusions from a replica's gaps. None may outlast the healing.
func TestAHealedReplicaDeliversAll(t *testing.T) {
	cases := streamCases{t: t, c: startedCluster(t, nil)}
	defer cases.Wait()
	for _, retention := range retentions {
		cases.run(jetstream.StreamConfig{Name: retention.String(), Retention: retention}, (*comparedStream).regainsFront)
	}
	interest := func(name string) jetstream.StreamConfig {
		return jetstream.StreamConfig{Name: name, Retention: jetstream.InterestPolicy}
	}
	cases.run(interest("merged"), (*comparedStream).regainsByMerge)
	cases.run(interest("failed"), (*comparedStream).regainsFailedJob)
	cases.run(jetstream.StreamConfig{Name: "parked"}, (*comparedStream).redeliversParked)
	for _, storage := range []jetstream.StorageType{jetstream.FileStorage, jetstream.MemoryStorage} {
		cases.run(jetstream.StreamConfig{Name: storage.String(), Storage: storage, AllowMsgTTL: true, MaxMsgs: -1},
			(*comparedStream).dropsFormerTTL)
	}
}

func (s *comparedStream) regainsFront() {
	s.lead(0, "")
	s.lead(0, "c")
	s.loseFront(healingNode)
	s.awaitHealing()
	s.wantDeliveries(healingNode, seqset.Range(1, 10))
}

func (s *comparedStream) regainsByMerge() {
	s.lead(0, "c")
	s.loseFront(healingNode)
	s.remove(7, 0, 2)
	s.awaitHealing()
	s.wantDeliveries(healingNode, seqset.Range(1, 10))
}

func (s *comparedStream) regainsFailedJob() {
	s.replaceConsumer(jetstream.ConsumerConfig{Durable: "c", MaxDeliver: 1})
	failed := func() bool {
		state := s.consumerState(healingNode)
		return state.Redelivered[1] > 0 && state.Pending[1] == nil
	}
	servertest.RetryUntil(s, "the first job has failed", func(ctx context.Context) bool {
		if m, err := s.consumer.Next(jetstream.FetchContext(ctx)); err == nil {
			_ = m.Nak() // or its ack wait ends
		}
		return failed()
	})
	s.loseFront(healingNode)
	s.awaitHealing()
	if !failed() {
		s.Error("the healed replica takes the failed job for acknowledged")
	}
}

// redeliversParked loses a message that awaits a cumulative ack.
func (s *comparedStream) redeliversParked() {
	s.replaceConsumer(jetstream.ConsumerConfig{Durable: "all", AckPolicy: jetstream.AckAllPolicy, AckWait: time.Second})
	s.receive(seqset.Range(1, 10))
	untilTrue(s, "all are pending", func() bool { return len(s.consumerState(healingNode).Pending) == 10 })
	s.remove(5, healingNode)
	s.awaitHealing()
	s.wantDeliveries(healingNode, seqset.Range(1, 10))
}

// dropsFormerTTL gives one replica another tenth message, whose TTL ends before that of the eleventh.
func (s *comparedStream) dropsFormerTTL() {
	replica := s.member(healingNode, "")
	resume := s.holdExpiry(healingNode)
	m, err := replica.Loader()(10)
	s.must(err)
	s.must(replica.Store().Truncate(9))
	s.must(replica.Store().StoreRawMsg(m.Subject, nil, nil, 10, m.Time, 1, false))
	s.remove(5, healingNode)
	s.awaitHealing()
	resume()
	s.put(11, ".0", time.Second)
	s.awaitHolders(11, 0)
	if !s.held(healingNode).Has(10) {
		s.Error("the TTL of a former message has removed the healed one")
	}
}

// replaceConsumer creates or edits the consumer that the other methods use. The first node leads it.
func (s *comparedStream) replaceConsumer(cfg jetstream.ConsumerConfig) {
	var err error
	s.consumer, err = insist(s.Context(), func(ctx context.Context) (jetstream.Consumer, error) {
		return s.js.CreateOrUpdateConsumer(ctx, s.cfg.Name, cfg)
	})
	s.must(err)
	s.lead(0, cfg.Durable)
}

func (s *comparedStream) consumerState(node int) *server.ConsumerState {
	state, _, err := s.member(node, s.consumer.CachedInfo().Name).ConsumerState()
	s.must(err)
	return state
}

func (s *comparedStream) loseFront(node int) {
	s.absences(node)
	_, err := s.member(node, "").Store().Compact(4)
	s.must(err)
	s.checkInterest(node)
}

// checkInterest does what the server does every two minutes.
func (s *comparedStream) checkInterest(node int) {
	replica := s.member(node, "")
	all := func(seam.Ledger) bool { return true }
	floor, err := replica.StreamReplica().Consumers().CheckInterest(new(replica.Store().State()), all)
	if err == nil && floor > 0 && s.cfg.Retention == jetstream.InterestPolicy {
		_, err = replica.Store().Compact(floor)
	}
	s.must(err)
}

// awaitHealing waits until all replicas have the ten messages, and agree.
func (s *comparedStream) awaitHealing() {
	s.checkSoon()
	s.awaitHeld(seqset.Range(1, 10), 0, 1, 2)
	untilTrue(s, "the healing is over", func() bool { return !s.member(healingNode, "").Node.IsObserver() })
}

// wantDeliveries has a node run the periodic check, and then lead the stream and the consumer.
func (s *comparedStream) wantDeliveries(node int, want seqset.Set) {
	s.Helper()
	s.checkInterest(node)
	if got := s.held(node); !slices.Equal(got, want) {
		s.Fatalf("the periodic check leaves %v, want %v", got, want)
	}
	s.lead(node, "")
	s.lead(node, s.consumer.CachedInfo().Name)
	s.receive(want)
}

// receive acknowledges nothing.
func (s *comparedStream) receive(want seqset.Set) {
	s.Helper()
	left := slices.Clone(want)
	servertest.RetryUntil(s, "all messages are delivered", func(ctx context.Context) bool {
		if m, err := s.consumer.Next(jetstream.FetchContext(ctx)); err == nil {
			meta, err := m.Metadata()
			s.must(err)
			left.Remove(meta.Sequence.Stream)
		}
		return len(left) == 0
	})
}
