package failover_test

import (
	"bytes"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestEmptyMembersWaitForAnOutsider has two members that have lost their logs, and have not heard of the third.
func TestEmptyMembersWaitForAnOutsider(t *testing.T) {
	const rounds = 30 // of pre-votes; one is enough to elect a leader
	c := newCluster(t, 3)
	c.populate()
	js := servertest.JetStream(t, c.connect(0, "BUS"))
	_, err := js.CreateStream(t.Context(),
		jetstream.StreamConfig{Name: "M", Replicas: 3, Storage: jetstream.MemoryStorage})
	c.check(err)
	_, err = js.Publish(t.Context(), "M", nil)
	c.check(err)
	everyReplicaHasIt := func() bool {
		return !slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
			m, ok := seam.FindStream(srv, "BUS", "M")
			return !ok || m.Store().State().Msgs != 1
		})
	}
	c.until("every replica has the message", everyReplicaHasIt)
	nodes := []server.RaftNode{c.member("M", 0), c.member("M", 1), c.member("M", 2)}
	for _, node := range nodes {
		node.SetObserver(true)
	}
	c.until("no member leads", func() bool {
		return !slices.ContainsFunc(nodes, func(node server.RaftNode) bool { return node.StepDown() == nil })
	})
	for _, i := range c.except(0) {
		c.empty(i, nodes[i].Group())
		c.forget(nodes[i], nodes[0].ID())
	}

	var asked atomic.Int64
	_, err = c.connect(1, "SYS").Subscribe("unibus.internal.prevote."+nodes[2].ID(), func(m *nats.Msg) {
		if bytes.Contains(m.Data, []byte(nodes[0].Group())) {
			asked.Add(1)
		}
	})
	c.check(err)
	nodes[1].SetObserver(false)
	nodes[2].SetObserver(false)
	c.until("the empty members have had their chance", func() bool {
		return asked.Load() >= rounds || nodes[1].Leader() || nodes[2].Leader()
	})
	nodes[0].SetObserver(false)
	if leader := c.leaderOf("M", 0, 1, 2); leader != 0 {
		t.Fatalf("the empty n%d leads", leader)
	}
	c.until("every replica has the message again", everyReplicaHasIt)
}

// empty makes a follower in memory what a restart would.
func (c *cluster) empty(node int, group string) {
	js := seam.JetStreamOf(c.servers[node])
	raft := seam.RaftOf(c.servers[node])
	assets := js.Assets()
	m := js.Member(assets[slices.IndexFunc(assets, func(a seam.Asset) bool { return a.Group == group })])
	c.until("the member is empty", func() bool {
		s, _ := raft.Status(m.Node)
		done, err := raft.ResetFollower(m, s)
		c.check(err)
		return done
	})
}

func (c *cluster) forget(node server.RaftNode, member string) {
	n := reflect.ValueOf(node)
	lock, err := seamtest.Field[sync.RWMutex](n.Elem(), "RWMutex")
	c.check(err)
	lock.Lock()
	defer lock.Unlock()
	removePeer(n.UnsafePointer(), member)
}

//go:linkname removePeer github.com/nats-io/nats-server/v2/server.(*raft).removePeer
func removePeer(raft unsafe.Pointer, id string)
