package compare

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

type consumerNode struct{ server.RaftNode }

func (consumerNode) Group() string { return "C" }

func TestAWaitEndsOnlyWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for stuckAt := range uint64(2) {
			began := time.Now()
			left := func() uint64 { return max(uint64(max(100-time.Since(began)/time.Second, 0)), stuckAt) }
			if reached := waitWhileProgressing(t.Context(), left); reached != (stuckAt == 0) || left() != stuckAt {
				t.Errorf("stuck at %d: the wait returns %t with %d left", stuckAt, reached, left())
			}
		}
	})
}

func TestAConsumerWithoutAStartPutsOffTheVote(t *testing.T) {
	for _, c := range []struct {
		committed, processed uint64
		lacks                bool
	}{{0, 0, true}, {3, 2, true}, {3, 3, false}, {0, 2, false}} {
		asked := watermark{Commits: map[string]uint64{"C": c.committed}}
		if got := asked.lacksAcks(seam.ReplicaStatus{Node: consumerNode{}, Processed: c.processed}); got != c.lacks {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
