package leadership

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestAStoppingNodeLeadsNothing(t *testing.T) {
	c := newCluster(t)
	o, stream := c.find("", leads)
	c.must(o.Hold(stream, Fence))
	for _, node := range o.ResignAll(LowDiskSpace) {
		if !node.IsObserver() {
			t.Errorf("%s may campaign after the node has resigned", node.Group())
		}
	}
	servertest.WaitUntil(t, "the stream has stepped down", func() bool { return !stream.Node.Leader() })
	if o.Release(stream, Fence); !stream.Node.IsObserver() {
		t.Error("the end of a fence lets the stream campaign again")
	}

	o.StopRaft(WrongClock)
	servertest.WaitUntil(t, "the Raft node has stopped", func() bool { return stream.Node.State() == server.Closed })
}
