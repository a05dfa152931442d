//go:build long

package membershipd

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// TestALimitOnOneReplicaAcksNothing has one replica evict pending messages under a limit that is lifted again before
// it affects the others. That node's consumer replica must keep them pending, and redeliver them after the resync.
func TestALimitOnOneReplicaAcksNothing(t *testing.T) {
	c := startedCluster(t, nil)
	allPending := func(name string) *comparedStream {
		s := newComparedStream(t, c, jetstream.StreamConfig{Name: name})
		s.replaceConsumer(jetstream.ConsumerConfig{Durable: "c", AckWait: time.Second})
		s.receive(seqset.Range(1, 10))
		untilTrue(t, "all are pending", func() bool { return len(s.consumerState(healingNode).Pending) == 10 })
		s.lead(0, "")
		return s
	}

	running := allPending("running")
	replica := running.member(healingNode, "")
	unlimited := replica.StreamConfig()
	limited := unlimited
	limited.MaxMsgsPer = 1
	running.must(replica.Store().UpdateConfig(&limited))
	running.must(replica.Store().UpdateConfig(&unlimited))
	await.Sleep(t.Context(), 4*time.Second) // for the periodic work on consumers, which must do nothing
	if pending := running.consumerState(healingNode).Pending; len(pending) != 10 {
		t.Errorf("%d messages are pending after the eviction", len(pending))
	}
	running.awaitHealing()
	running.wantDeliveries(healingNode, seqset.Range(1, 10))

	// The node that returns gets the limit before the deletions that made room under it.
	returned := allPending("returned")
	c.stop(healingNode)
	for _, seq := range []string{"4", "5", "6", "7", "8", "9", "10"} {
		returned.request("MSG.DELETE", `{"seq":`+seq+`}`)
	}
	returned.awaitHeld(seqset.Range(1, 3), 0, 2)
	for _, returned.cfg.MaxMsgsPerSubject = range []int64{1, -1} {
		returned.checkSoon()
	}
	c.start(healingNode)
	c.ready(0, 1, 2)
	returned.wantRefill(seqset.Range(1, 3))
}
