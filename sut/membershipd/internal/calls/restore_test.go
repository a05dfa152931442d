package calls_test

import (
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// A snapshot of the meta group does not say which call has made an assignment.
func TestRestoreFailsUnderALeaderThatMissedIt(t *testing.T) {
	const name, single = "missed", `,"num_replicas":1`
	c := newCluster(t, false)
	c.restore(name, single, nil)
	assignment := reflect.TypeFor[server.Account]()
	for _, field := range []string{"js", "js", "cluster", "streams"} {
		f, _ := assignment.FieldByName(field)
		for assignment = f.Type; assignment.Kind() != reflect.Struct; {
			assignment = assignment.Elem()
		}
	}
	var receiver *server.Server
	for _, srv := range c.servers {
		js := seam.AssignerOf(srv)
		c.until("the node has the assignment", func() (has bool) {
			js.WithAssignment("BUS", name, func(a seam.Assignment) {
				has = true
				if slices.Contains(a.Peers, srv.NodeName()) {
					receiver = srv
					return
				}
				sa := reflect.ValueOf(a).FieldByName("sa").UnsafePointer()
				reflect.NewAt(assignment, sa).Elem().FieldByName("Subject").SetString("")
			})
			return has
		})
	}
	seam.MetaNode(receiver).SetObserver(true) // after a later election it would lead, and know of the restore
	c.until("another node leads the meta group", func() bool {
		_ = seam.MetaNode(receiver).StepDown() // it fails on a follower
		return slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
			return srv != receiver && srv.JetStreamIsLeader()
		})
	})
	for _, guard := range c.guard {
		guard()
	}
	c.holds(name, 0, 0)
	c.healthy()
}

func TestADeposedNodeConfirmsNoRestore(t *testing.T) {
	const name = "deposed"
	c := newCluster(t, true)
	chunks := c.backup(name, "")
	subject := c.restore(name, "", chunks[:len(chunks)-1])
	c.depose(name)
	if c.upload(subject, nil) == nil {
		t.Error("the client hears of a success, and the server deletes the messages")
	}
}

//workaround:test restored-consumer
func TestARestoredConsumerStaysDeleted(t *testing.T) {
	const serverRetry = 5 * time.Second
	c := newCluster(t, true)
	var name string
	c.until("a consumer is deleted before the server looks for its assignment", func() bool {
		name += "d"
		c.create(name, "")
		c.check(c.consumer(name, "c", ""))
		chunks := c.saveAndDelete(name)
		began := time.Now()
		c.restore(name, "", chunks)
		c.until("the consumer has a leader", func() bool {
			return slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
				return srv.JetStreamIsConsumerLeader("BUS", name, "c")
			})
		})
		c.check(c.api("CONSUMER.DELETE."+name+".c", ""))
		return time.Since(began) < serverRetry/2
	})
	c.until("the server misses the assignment", func() bool {
		_, missed := c.warnings.Load(seam.ConsumerRetried)
		return missed
	})
	c.check(c.consumer(name, "later", ""))
	if c.api("CONSUMER.INFO."+name+".c", "") == nil {
		t.Error("the consumer is back")
	}
}

//workaround:test restore-receiver
func TestAnotherNodeLeadsBeforeARestoreBegins(t *testing.T) {
	missRestore(t, func(server.RaftNode) {})
}

// The member of a group runs a moment before the server begins to apply its log.
func TestAnotherLeadersEntriesWaitForTheReceiverOfARestore(t *testing.T) {
	var queued atomic.Bool
	missRestore(t, func(member server.RaftNode) {
		queued.Store(servertest.Eventually(func() bool {
			_, commit, _ := member.Progress()
			return commit > 0
		}))
	})
	if !queued.Load() {
		t.Error("no entry came before the server began to apply the log")
	}
}

// missRestore lets another node lead a stream before the receiver of its restore has the assignment.
func missRestore(t *testing.T, beforeApply func(member server.RaftNode)) {
	c := newCluster(t, true)
	i := slices.IndexFunc(c.servers[1:], func(srv *server.Server) bool { return !srv.JetStreamIsLeader() })
	receiver, other := c.servers[1+i], c.servers[0]
	meta := seam.MetaNode(receiver)
	c.check(meta.PauseApply())
	var name string
	var assigned seam.Assignment
	var node server.RaftNode
	for n := 0; assigned.Preferred != receiver.NodeName(); n++ { // the meta leader draws it
		name = fmt.Sprint("missed", n)
		request := []byte(`{"config":` + settings(name, "") + `}`)
		c.check(c.js.Conn().PublishRequest("$JS.API.STREAM.RESTORE."+name, "nobody", request))
		c.until("the group starts", func() bool {
			assigned, node = c.assignment(other, name)
			return node != nil
		})
	}
	node.SetScaleUp(false)
	c.check(node.CampaignImmediately())
	c.publish(name, "a")
	m, _ := seam.FindStream(other, "BUS", name)
	c.check(node.SendSnapshot(node.Term(), m.State())) // without a stream, the server panics at it
	c.beforeApply.Store(assigned.Group+receiver.Name(), beforeApply)
	meta.ResumeApply()
	c.publish(name, "b")
	c.holds(name, 2, 2)
}

// A meta leader without a replica copies the restore into the stream's next assignment.
func TestAPeerIsReplacedJustAfterARestore(t *testing.T) {
	const two = `,"num_replicas":2`
	c := newCluster(t, true)
	var name string
	var assigned seam.Assignment
	c.until("a restore leaves out the meta leader", func() bool {
		name += "r"
		c.restore(name, two, c.backup(name, two))
		leader := c.servers[slices.IndexFunc(c.servers, (*server.Server).JetStreamIsLeader)]
		assigned, _ = c.assignment(leader, name)
		return !slices.Contains(assigned.Peers, leader.NodeName())
	})
	removed := c.servers[slices.IndexFunc(c.servers, func(srv *server.Server) bool {
		return slices.Contains(assigned.Peers, srv.NodeName()) && srv.NodeName() != assigned.Preferred
	})]
	c.check(c.api("STREAM.PEER.REMOVE."+name, fmt.Sprintf(`{"peer":%q}`, removed.Name())))
	c.until("the third node has a replica", func() bool {
		return !slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
			_, has := seam.FindStream(srv, "BUS", name)
			return has == (srv == removed)
		})
	})
	c.publish(name, "a")
}
