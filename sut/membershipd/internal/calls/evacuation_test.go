package calls_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestAScaleDownKeepsItsCandidates(t *testing.T) {
	const advice = "try again when the scaling has finished"
	newCluster(t, true).all(map[string]func(*cluster, string){
		"undone": func(c *cluster, name string) {
			resume := c.stallScaling(name, 2, 3)
			c.refuses(c.api("STREAM.PEER.EVACUATE."+name, `{"peer":"n1"}`), advice)
			resume()
			c.awaitScaled(name, 3)
		},
		"second": func(c *cluster, name string) {
			resume := c.stallScaling(name, 2)
			c.check(c.api("STREAM.PEER.EVACUATE."+name, `{"peer":"n1"}`)) // two candidates remain
			c.refuses(c.api("STREAM.PEER.EVACUATE."+name, fmt.Sprintf(`{"peer":%q}`, c.servers[2].Node())), advice)
			c.refuses(c.api("STREAM.PEER.REMOVE."+name, `{"peer":"n2"}`), advice)
			resume()
			c.awaitScaled(name, 2)
		},
	})
}

// stallScaling creates a stream with three replicas, and gives it each of the replica counts in turn. Until resume is
// called, the stream has no leader that could choose the replicas to keep.
func (c *cluster) stallScaling(name string, counts ...int) (resume func()) {
	c.create(name, "")
	c.publish(name, "a")
	c.holds(name, 1, 1)
	c.everywhere(name, "does not campaign", func(m seam.Machine) bool {
		m.Node().SetObserver(true)
		return true
	})
	c.everywhere(name, "is a follower", func(m seam.Machine) bool {
		_ = m.Node().StepDown() // fails unless it leads
		return m.Node().State() == server.Follower
	})
	for _, count := range counts {
		// Only a stream leader would respond.
		update := settings(name, fmt.Sprintf(`,"num_replicas":%d`, count))
		c.check(c.js.Conn().Publish("$JS.API.STREAM.UPDATE."+name, []byte(update)))
		for _, srv := range c.servers {
			m, _ := seam.FindStream(srv, "BUS", name)
			c.until("the update is applied", func() bool { return m.Config().Replicas == count })
		}
	}
	return func() {
		for _, srv := range c.servers {
			if m, ok := seam.FindStream(srv, "BUS", name); ok {
				m.Node().SetObserver(false)
			}
		}
	}
}

func (c *cluster) awaitScaled(name string, replicas int) {
	c.Helper()
	c.everywhere(name, "has finished scaling", func(m seam.Machine) bool {
		node := m.Node()
		return node != nil && !scaling(m) && len(node.VotingPeerNames()) == replicas
	})
}

func scaling(m seam.Machine) bool {
	member := m.Member()
	member.Node = m.Node()
	return member.Node == nil || member.Migrating()
}
