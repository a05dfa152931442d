package calls_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// A crash keeps what the nodes have in the moment of the answer, so this test waits for nothing after it.
func TestARestoreSucceedsOnceItIsDurable(t *testing.T) {
	const consumers = 8
	restoredOn := func(nodes int, more string) func(*cluster, string) {
		return func(c *cluster, name string) {
			more += `,"retention":"interest"`
			c.create(name, more)
			for i := range consumers {
				c.check(c.consumer(name, fmt.Sprint("c", i), ""))
			}
			c.publish(name, "ab")
			c.restore(name, more, c.saveAndDelete(name))
			complete := 0
			for _, srv := range c.servers {
				m, has := seam.FindStream(srv, "BUS", name)
				has = has && m.Store().State().Msgs == 2 && m.Store().State().Consumers >= consumers
				for i := range consumers {
					has = has && !m.Unassigned(fmt.Sprint("c", i))
				}
				if has {
					complete++
				}
			}
			if complete < nodes {
				c.Errorf("%d nodes have the messages and the assigned consumers, want %d", complete, nodes)
			}
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"files":  restoredOn(2, ""),
		"memory": restoredOn(2, `,"storage":"memory"`),
		"single": restoredOn(1, `,"num_replicas":1`),
	})
}

// The followers store the entry that announces the backup, but copy no message until they apply that entry.
func TestARestoreIsNotConfirmedWithOneCopy(t *testing.T) {
	const name, followersPause = "slow", 4 * time.Second
	c := newCluster(t, true)
	chunks := c.backup(name, "")
	subject := c.restore(name, "", chunks[:len(chunks)-1])
	var followers []server.RaftNode
	for _, srv := range c.servers {
		c.until("the node has joined the stream's group", func() bool {
			assigned, node := c.assignment(srv, name)
			if node != nil && assigned.Preferred != srv.NodeName() {
				c.check(node.PauseApply())
				followers = append(followers, node)
			}
			return node != nil
		})
	}
	var resumed atomic.Bool
	resume := time.AfterFunc(followersPause, func() {
		resumed.Store(true)
		for _, node := range followers {
			node.ResumeApply()
		}
	})
	defer resume.Stop()
	c.check(c.upload(subject, nil))
	if !resumed.Load() {
		t.Error("the restore is confirmed while only the receiving node has the messages")
	}
}

func TestADroppedCatchUpOfARestoreIsRepeated(t *testing.T) {
	const name = "dropped"
	c := newCluster(t, true)
	chunks := c.backup(name, `,"storage":"memory"`)
	sys := c.connect(c.servers[0], "SYS")
	requests, err := sys.SubscribeSync("$JSC.SYNC.*")
	c.check(err)
	c.check(servertest.Flush(sys))
	subject := c.restore(name, `,"storage":"memory"`, chunks[:len(chunks)-1])
	c.onElection.Store(name, func(server.RaftNode) { // the leader listens only after this
		servertest.Eventually(func() bool { n, _, _ := requests.Pending(); return n >= 2 })
	})
	c.check(c.upload(subject, nil))
	c.check(servertest.Flush(sys))
	seen := map[string]bool{}
	for n, _, _ := requests.Pending(); n > 0; n-- { // a follower's own retry has another reply subject
		msg, err := requests.NextMsg(servertest.WaitTimeout)
		c.check(err)
		if seen[msg.Reply] {
			return
		}
		seen[msg.Reply] = true
	}
	c.Error("no request was repeated")
}
