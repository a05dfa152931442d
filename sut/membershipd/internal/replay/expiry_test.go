package replay_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// After a restart, a replica does not know that the last entry of its log was committed. If it expired a message ahead
// of that entry's publish, the stream would have room for a message that the publish had evicted.
func TestExpiryWaitsForAnUncommittedPublish(t *testing.T) {
	const ttl = time.Second
	for name, publishedAfter := range map[string]time.Duration{"before the expiry": ttl - 1, "at the expiry": ttl} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startPair(t, t.TempDir(), t.TempDir())
			p.createAs(jetstream.StreamConfig{Name: "S", Replicas: 2, MaxMsgs: 2, AllowMsgTTL: true})
			p.publish()
			servertest.WaitUntil(t, "the replicas are at rest", p.atRest)
			var replicas [2]seam.Machine
			for i, srv := range p.servers {
				replicas[i], _ = seam.FindStream(srv, "$G", "S")
				replicas[i].Expiry().Suspend() // as on probation
			}
			servertest.RetryUntil(t, "a message with a TTL is stored", func(ctx context.Context) bool {
				_, err := p.js.Publish(ctx, "S", nil, jetstream.WithMsgID("ttl"), jetstream.WithMsgTTL(ttl))
				return err == nil
			})
			var leader int
			var overdue *seam.Message
			servertest.WaitUntil(t, "the leader has an overdue message", func() bool {
				leader = 1 - leader
				overdue, _ = seam.ReadIfPresent(replicas[leader].Store().LoadMsg(2, nil))
				return overdue.Expired(new(replicas[leader].Config()), time.Now()) && p.atRest() &&
					replicas[leader].Node().Leader()
			})

			replica, node := replicas[leader], replicas[leader].Node()
			replicas[1-leader].Node().Stop() // nothing can be committed from now on
			replicas[1-leader].Node().WaitForStop()
			// In the log, a publish carries the sequence of the message before it.
			evicting := seam.Message{Subject: "S", Seq: overdue.Seq, Time: overdue.Time + int64(publishedAfter)}
			must(t, node.Propose(node.Term(), evicting.Command()))
			servertest.WaitUntil(t, "the publish is in the log", func() bool {
				last, committed, _ := node.Progress()
				return last > committed
			})
			newKeeper(p.servers[leader]).BeforeApply(replica)

			if full, want := replica.Store().State().Msgs == 2, publishedAfter < ttl; full != want {
				t.Errorf("the stream is full when the publish is applied: %t, want %t", full, want)
			}
		})
	}
}
