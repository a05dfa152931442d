package edits

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestASingleReplicaNeedsTheBarrierWhileItMoves(t *testing.T) {
	stream := seam.Assignment{Config: &server.StreamConfig{Retention: server.InterestPolicy, Replicas: 1}}
	for want, peers := range map[bool][]string{false: {"old"}, true: {"old", "new"}} {
		stream.Peers = peers
		if got := changesInterest(stream, nil); got != want {
			t.Errorf("with the peers %q: got %t", peers, got)
		}
	}
}
