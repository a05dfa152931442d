//go:build long

package natstest_test

import (
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/natstest"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// leave connects to another node. A node that is cut off from the others keeps its clients, but cannot
// store what they publish.
func (s *Shop) leave(node cluster.NodeID) {
	nc := s.js.Conn()
	await.Until(s.t.Context(), 100*time.Millisecond, func() bool {
		if !nc.IsConnected() || nc.ConnectedServerName() != string(node) {
			return nc.IsConnected()
		}
		if err := nc.ForceReconnect(); err != nil {
			s.t.Fatal(err)
		}
		return false
	})
}

// TestFaults: the program keeps working while a node is cut off, and while all are restarted.
func TestFaults(t *testing.T) {
	c := natstest.Start(t, natstest.Options{Config: "testdata/nats.conf"})
	shop := NewShop(t, c.JetStream())
	shop.Order(10)
	leader := c.Leader("ORDERS")
	shop.leave(leader)
	c.Partition(leader)
	shop.Order(10)
	if now := c.Leader("ORDERS"); now == leader {
		t.Errorf("%s still leads", leader)
	}
	c.Heal()
	leader = c.Leader("ORDERS")
	shop.leave(leader)
	c.Pause(leader)
	shop.Order(10)
	c.Restart()
	leader = c.Leader("ORDERS")
	c.Do("step-down", "ORDERS", "")
	if now := c.Leader("ORDERS"); now == leader {
		t.Errorf("%s has not stepped down", leader)
	}
	c.Do("purge", "ORDERS", `{"keep": 5}`)
	c.Do("kill", "follower of ORDERS", "")
	shop.Order(10)
	c.Verify()
}
