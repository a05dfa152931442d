package compare

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

type consumerNode struct{ server.RaftNode }

func (consumerNode) Group() string { return "C" }

func TestAConsumerWithoutAStartPutsOffTheVote(t *testing.T) {
	for _, c := range []struct {
		committed, processed uint64
		lacks                bool
	}{{0, 0, true}, {3, 2, true}, {3, 3, false}, {0, 2, false}} {
		asked := moment{Commits: map[string]uint64{"C": c.committed}}
		if got := asked.lacksAcks(seam.Replica{Node: consumerNode{}, Processed: c.processed}); got != c.lacks {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
