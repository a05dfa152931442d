package calls_test

import (
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

func TestScaleDownOvertakesANewVoter(t *testing.T) {
	const name, single = "overtaken", `,"num_replicas":1`
	c := newCluster(t, true)
	c.create(name, single)
	c.publish(name, "ab")
	// The leader of a new group takes no step towards its peers before this function returns.
	elected, resume := make(chan server.RaftNode, 1), make(chan struct{})
	c.onElection.Store(name, func(node server.RaftNode) {
		elected <- node
		<-resume
	})
	edit := func(more string) {
		c.check(c.js.Conn().PublishRequest("$JS.API.STREAM.UPDATE."+name, "nobody", []byte(settings(name, more))))
	}
	func() {
		defer close(resume)
		edit("")
		c.until("the group has a leader", func() bool { return len(elected) > 0 })
		node := <-elected
		other := slices.IndexFunc(c.servers, func(srv *server.Server) bool { return srv.NodeName() != node.ID() })
		c.check(node.ProposeAddPeer(c.servers[other].NodeName()))
		c.until("the peer votes", node.MembershipChangeInProgress)
		edit(single)
	}()
	c.everywhere(name, "runs without Raft", func(m unexported.Machine) bool { return m.Group() == nil })
	c.publish(name, "c")
	c.check(c.edit(name, ""))
	c.holds(name, 3, 3)
	c.healthy()
}
