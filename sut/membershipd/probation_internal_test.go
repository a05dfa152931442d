//go:build long

package membershipd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// TestAReplicaThatReturnsIsNotTrusted edits streams while n3 is down. It must catch up without any healing.
//
//workaround:test probation outdated
func TestAReplicaThatReturnsIsNotTrusted(t *testing.T) {
	const life = 8 * time.Second
	c := startedCluster(t, nil)
	counted := newComparedStream(t, c, jetstream.StreamConfig{Name: "counted", MaxMsgs: 10})
	ttl := newComparedStream(t, c, jetstream.StreamConfig{Name: "ttl", MaxMsgs: 12, AllowMsgTTL: true})
	aged := newComparedStream(t, c, jetstream.StreamConfig{Name: "aged", MaxAge: time.Hour, AllowDirect: true,
		Retention: jetstream.WorkQueuePolicy})
	for id := range 2 {
		_, err := insist(t.Context(), func(ctx context.Context) (*jetstream.PubAck, error) {
			return ttl.js.Publish(ctx, "ttl.x", nil, jetstream.WithMsgTTL(life), jetstream.WithMsgID(fmt.Sprint("x", id)))
		})
		ttl.must(err)
	}
	ttl.awaitHeld(seqset.Range(1, 12), 2)
	aged.outdate(2)
	c.stop(2)
	ttl.connect(0)
	ttl.fill(12) // evicts two, unless the machine is very slow
	counted.connect(0)
	counted.cfg.MaxMsgs = 100
	counted.checkSoon()
	counted.fill(30)
	untilTrue(t, "the TTLs have passed", func() bool { return !ttl.held(0).Has(12) && !ttl.held(1).Has(12) })
	c.start(2)
	aged.connect(2)
	held := aged.held(2)
	if !t.Run("outdated", func(t *testing.T) {
		if held.Len() != 10 {
			t.Errorf("n3 has applied its outdated max_age, and keeps %v", held)
		}
	}) {
		return
	}
	c.ready(2)
	counted.awaitHeld(seqset.Range(1, 30), 2)
	aged.awaitHeld(seqset.Range(1, 10), 2)
	ttl.awaitHeld(ttl.held(0), 2)
	if s := aged.status(2); s.Healed.Count+s.Differ.Count > 0 {
		t.Errorf("n3 has come to differ: %+v", s)
	}
	t.Run("missed edit", func(t *testing.T) {
		counted.T = t
		watch, replica, consumer := c.nodes[2].server.Probation, counted.member(2, ""), counted.member(2, "c").Node
		untilTrue(t, "n3 leads the consumer", func() bool {
			for i := range 2 {
				_ = counted.member(i, "c").Node.StepDown(consumer.ID()) // fails unless it leads
			}
			return consumer.Leader()
		})
		term := consumer.Term()
		watch.OnMisorderedUpdate(streams.AccountBus, replica.StreamReplica())
		untilTrue(t, "it has stepped down, and serves again", func() bool {
			return consumer.Term() > term && !watch.Holds(replica.StreamReplica()) && !consumer.IsObserver()
		})
	})
	t.Run("alone", func(t *testing.T) {
		aged.T = t
		loseTouchAndReturn(t, c, aged)
	})
}

func loseTouchAndReturn(t *testing.T, c *inProcess, aged *comparedStream) {
	// A stream without limits goes on probation too: the others may give it a limit meanwhile.
	unlimited := newComparedStream(t, c, jetstream.StreamConfig{Name: "unlimited"})
	unlimited.awaitEqual()
	news := newComparedStream(t, c, jetstream.StreamConfig{Name: "news", Retention: jetstream.InterestPolicy})
	news.lead(0, "")
	c.stop(0)
	c.stop(1)
	untilTrue(t, "n3 would lead no consumer", unlimited.member(2, "c").Node.IsObserver)
	news.keepsForUnknownConsumers(2)
	aged.connect(2)
	servertest.RetryUntil(t, "n3 neither reads nor campaigns", func(ctx context.Context) bool {
		return !aged.answersDirect(ctx) && aged.member(2, "c").Node.IsObserver()
	})
	replica := aged.member(2, "")
	cfg, outdated := replica.StreamConfig(), replica.StreamConfig()
	outdated.MaxAge = time.Millisecond
	aged.must(errors.Join(replica.Store().UpdateConfig(&outdated), replica.Store().UpdateConfig(&cfg)))
	if held := aged.held(2); held.Len() != 10 {
		t.Errorf("n3 has expired messages on its own, and keeps %v", held)
	}

	// Two that return are a quorum. n1 takes no part in comparisons, and waits for one.
	c.stop(2)
	c.confs[0].OnCorruption = repair.PolicyIgnore
	c.start(0)
	aged.connect(0)
	c.nodes[0].server.Probation.SetCompareFunc(func(string) bool { return true })
	c.start(1)
	untilTrue(t, "n1 does not campaign", aged.member(0, "c").Node.IsObserver)
	c.nodes[0].server.Probation.ReportComparison(aged.member(0, "").StreamReplica(), time.Now(), probation.Agrees)
	servertest.RetryUntil(t, "a direct get is answered", aged.answersDirect)
	// A job keeps its own subject. So nats.go would take a late one for the answer to the next request.
	jobs, err := aged.js.Conn().SubscribeSync(aged.js.Conn().NewInbox())
	aged.must(err)
	servertest.RetryUntil(t, "a job is delivered", func(ctx context.Context) bool {
		const pull = "$JS.API.CONSUMER.MSG.NEXT.aged.c"
		aged.must(aged.js.Conn().PublishRequest(pull, jobs.Subject, []byte(`{"no_wait":true}`)))
		m, err := jobs.NextMsgWithContext(ctx)
		return err == nil && len(m.Data) > 0
	})
	aged.cfg.MaxAge = time.Second
	aged.checkSoon()
	aged.awaitHeld(nil, 0, 1)
}

// keepsForUnknownConsumers has a node that is out of touch learn that the consumers it knows are done.
func (s *comparedStream) keepsForUnknownConsumers(node int) {
	replica := s.member(node, "")
	untilTrue(s, "the replica is on probation", s.member(node, "c").Node.IsObserver)
	for consumer := range replica.Store().Consumers() {
		done := server.SequencePair{Consumer: 10, Stream: 10}
		s.must(consumer.ForceUpdate(&server.ConsumerState{Delivered: done, AckFloor: done}))
	}
	s.must(replica.StreamReplica().AddStandIn(nil).Delete()) // like the deletion of any consumer
	if held := s.held(node); held.Len() != 10 {
		s.Errorf("the replica keeps only %v, although another consumer may exist by now", held)
	}
}

// TestALossDoesNotSpread has the only complete replica catch up from a snapshot of the others.
func TestALossDoesNotSpread(t *testing.T) {
	c := startedCluster(t, nil)
	s := newComparedStream(t, c, jetstream.StreamConfig{Name: "log", MaxBytes: smallBlocks})
	s.fill(35)
	s.awaitEqual()
	var queues [2]*comparedStream
	for i, name := range []string{"awaited", "abandoned"} {
		queues[i] = newComparedStream(t, c, jetstream.StreamConfig{Name: name, MaxBytes: smallBlocks,
			Retention: jetstream.WorkQueuePolicy})
		queues[i].fill(35)
		queues[i].awaitEqual()
	}
	unread := newComparedStream(t, c, jetstream.StreamConfig{Name: "unread", MaxBytes: smallBlocks})
	unread.fill(35)
	unread.awaitEqual()
	servertest.RetryUntil(t, "the consumer is deleted", func(ctx context.Context) bool {
		return errors.Is(unread.js.DeleteConsumer(ctx, "unread", "c"), jetstream.ErrConsumerNotFound)
	})
	c.stop(0)
	s.fill(38)
	s.request("MSG.DELETE", `{"seq":2}`)
	s.fill(39)
	want := seqset.Range(1, 39).Without(seqset.Range(2, 2))
	s.awaitHeld(want, 1, 2)
	c.stopAll()
	for _, s := range append(queues[:], s, unread) {
		s.loseBlock(2, 1, 2)
	}
	for range 2 { // a stop takes a snapshot
		c.stopAll()
		c.start(1)
		c.start(2)
		s.connect(2)
		s.connect(1)
		s.fill(s.sent + 1)
		want.Add(uint64(s.sent), uint64(s.sent))
	}
	for _, q := range append(queues[:], s) {
		untilTrue(t, "the consumers wait for n1", func() bool {
			return strings.Contains(q.in(q.status(1).Differ), "consumers wait") && q.in(q.status(2).Differ) != "" &&
				q.member(1, "c").Node.IsObserver()
		})
	}
	untilTrue(t, "a stream without consumers serves", func() bool {
		return !c.nodes[1].server.Probation.Holds(unread.member(1, "").StreamReplica())
	})
	s.must(queues[1].resolve("n2"))
	untilTrue(t, "the consumer goes on", func() bool { return !queues[1].member(1, "c").Node.Leaderless() })
	c.start(0)
	s.connect(0)
	s.awaitHeld(want, 1, 2, 0)
	queues[0].awaitHeld(seqset.Range(1, 35), 1, 2, 0)
	untilTrue(t, "the consumer goes on", func() bool { return !s.member(1, "c").Node.Leaderless() })
}

func (s *comparedStream) answersDirect(ctx context.Context) bool {
	_, err := s.js.Conn().RequestWithContext(ctx, "$JS.API.DIRECT.GET."+s.cfg.Name, []byte(`{"seq":5}`))
	return err == nil
}

// outdate gives a node's files a max_age that has passed, as if it had missed an edit. A real one would race with
// the clock.
func (s *comparedStream) outdate(node int) {
	replica := s.member(node, "")
	expiry := replica.StreamReplica().Expiry()
	expiry.Suspend()
	cfg := replica.StreamConfig()
	cfg.MaxAge, cfg.Duplicates = time.Second, time.Second
	s.must(replica.Store().UpdateConfig(&cfg))
}
