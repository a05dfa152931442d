//go:build long

package membershipd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestUnevenEvictionIsNoDamage has replicas whose timers are late, so that a limit takes one more message from them.
func TestUnevenEvictionIsNoDamage(t *testing.T) {
	c := startedCluster(t, nil)
	bySubject := func(name string) jetstream.StreamConfig {
		return jetstream.StreamConfig{Name: name, AllowMsgTTL: true, MaxMsgs: 100, MaxMsgsPerSubject: 5}
	}
	one := newComparedStream(t, c, bySubject("one"))
	held := newComparedStream(t, c, bySubject("held"))
	most := newComparedStream(t, c, jetstream.StreamConfig{Name: "most", AllowMsgTTL: true, MaxMsgs: 12,
		Storage: jetstream.MemoryStorage})
	without := seqset.Union(seqset.Range(2, 11), seqset.Range(13, 13))
	with := seqset.Union(without, seqset.Range(1, 1))

	one.deleteConsumer()
	most.evictFirstOn(most.delayExpiry, 0, 1)
	one.evictFirstOn(one.delayExpiry, 0)
	held.evictFirstOn(held.holdExpiry, 0)

	// The third replica follows a majority.
	most.awaitHeld(without, 0, 1, 2)
	most.wantNoAlarm(0, 1, 2)

	// What the daemon's own hold has cost comes back.
	held.awaitHeld(with, 0, 1, 2)

	// A single replica takes the message from no other, and no consumer needs it back. A loss beside it is healed.
	one.lead(2, "")
	one.remove(2, healingNode)
	one.checkSoon()
	untilTrue(t, "the loss is healed", one.healed)
	one.awaitHeld(with, 2)
	one.wantNoAlarm(0, 2)

	c.stop(0)
	c.start(0)
	c.ready(0, 1, 2)
	one.wantNoAlarm(0, 2)
	one.awaitHeld(without, 0)
}

// TestEvictedMessagesThatAreNeededAreHealed has one replica evict what the others keep.
func TestEvictedMessagesThatAreNeededAreHealed(t *testing.T) {
	c := startedCluster(t, nil)
	cases := streamCases{t: t, c: c}
	limited := func(name string, retention jetstream.RetentionPolicy) jetstream.StreamConfig {
		return jetstream.StreamConfig{Name: name + retention.String(), Retention: retention, AllowMsgTTL: true,
			MaxMsgs: 100, MaxMsgsPerSubject: 5}
	}
	var restarted []*comparedStream
	for _, retention := range retentions {
		cases.run(limited("late", retention), func(s *comparedStream) {
			s.lead(0, "c")
			s.evictFirstOn(s.delayExpiry, healingNode)
			s.wantRefill(seqset.Union(seqset.Range(1, 11), seqset.Range(13, 13)))
		})
		restarted = append(restarted, newComparedStream(t, c, limited("restarted", retention)))
	}
	unclaimed := newComparedStream(t, c, limited("unclaimed", jetstream.WorkQueuePolicy))
	unclaimed.deleteConsumer()
	cases.Wait()

	// After a start, the replica takes all that it had removed for evicted.
	for _, s := range append(restarted, unclaimed) {
		s.deleteOn(1, healingNode)
	}
	c.stop(healingNode)
	c.start(healingNode)
	c.ready(0, 1, 2)
	unclaimed.awaitHeld(seqset.Range(1, 10), healingNode)
	for _, s := range restarted {
		s.wantRefill(seqset.Range(1, 10))
	}
}

func (s *comparedStream) wantRefill(want seqset.Set) {
	s.Helper()
	s.awaitHeld(want, healingNode)
	s.wantDeliveries(healingNode, want)
}

func (s *comparedStream) deleteConsumer() {
	servertest.RetryUntil(s, "the consumer is deleted", func(ctx context.Context) bool {
		return errors.Is(s.js.DeleteConsumer(ctx, s.cfg.Name, "c"), jetstream.ErrConsumerNotFound)
	})
}

// evictFirstOn writes while the late nodes still have message 12, which has expired on the others.
func (s *comparedStream) evictFirstOn(stopExpiry func(node int) (resume func()), late ...int) {
	s.put(11, ".1", time.Hour) // now each store has a timer
	s.awaitHeld(seqset.Range(1, 11), 0, 1, 2)
	defer s.checkSoon()
	for _, node := range late {
		s.absences(node)
		defer stopExpiry(node)()
	}
	s.put(12, ".0", time.Second)
	s.awaitHolders(12, len(late))
	s.put(13, ".0", 0)
	s.awaitHolders(13, 3)
}

func (s *comparedStream) put(seq uint64, suffix string, ttl time.Duration) {
	servertest.RetryUntil(s, "a publish is acknowledged", func(ctx context.Context) bool {
		_, err := s.js.Publish(ctx, s.cfg.Name+suffix, nil, jetstream.WithMsgID(fmt.Sprint(seq)), jetstream.WithMsgTTL(ttl))
		return err == nil
	})
}

// awaitHolders waits until all replicas have reached a message, and so many have it.
func (s *comparedStream) awaitHolders(seq uint64, want int) {
	untilTrue(s, fmt.Sprint(want, " replicas have message ", seq), func() bool {
		holders := 0
		for node := range s.c.nodes {
			if s.member(node, "").Store().State().LastSeq < seq {
				return false
			}
			if s.held(node).Has(seq) {
				holders++
			}
		}
		return holders == want
	})
}

func (s *comparedStream) delayExpiry(node int) (resume func()) {
	var delay sync.WaitGroup
	var waits atomic.Bool
	delay.Add(1)
	timer := s.member(node, "").StreamReplica().Expiry()
	untilTrue(s, "the timer waits", func() bool {
		timer.Before(func() { waits.Store(true); delay.Wait() })
		return waits.Load()
	})
	return delay.Done
}

func (s *comparedStream) holdExpiry(node int) (resume func()) {
	expiry := s.member(node, "").StreamReplica().Expiry()
	expiry.Suspend()
	return expiry.Resume
}

func (s *comparedStream) wantNoAlarm(nodes ...int) {
	s.Helper()
	for _, node := range nodes {
		now := s.status(node)
		if alarm := s.in(now.Differ) + s.in(now.Healed) + s.in(now.Kept); alarm != "" {
			s.Fatalf("n%d: %s", node+1, alarm)
		}
	}
}
