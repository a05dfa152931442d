package calls_test

import (
	"reflect"
	"testing"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

func TestAResetLeavesNoEarlierDelivery(t *testing.T) {
	newCluster(t, true).all(map[string]func(*cluster, string){
		"parked-R1": func(c *cluster, name string) { resetParked(c, name, `,"num_replicas":1`) },
		"parked-R3": func(c *cluster, name string) { resetParked(c, name, "") },
		"postponed": resetPostponed,
	})
}

// resetParked resets a consumer with the ack policy flow_control while the third of its messages is removed.
func resetParked(c *cluster, name, more string) {
	c.create(name, more)
	sub, err := c.js.Conn().SubscribeSync(name)
	c.check(err)
	c.everyNodeKnows(name)
	c.check(c.consumer(name, "c", `,"ack_policy":"flow_control","deliver_subject":"`+name+`"`))
	ack := func(delivery, seq string) {
		c.until("flow control asks", func() bool {
			msg, err := sub.NextMsg(servertest.WaitTimeout)
			c.check(err)
			if msg.Header.Get("Status") == "" || msg.Reply == "" {
				return false
			}
			c.check(msg.RespondMsg(&nats.Msg{
				Header: nats.Header{server.JSLastConsumerSeq: {delivery}, server.JSLastStreamSeq: {seq}}}))
			return true
		})
	}
	c.publish(name, "aaba")
	c.pending(name, 1, 2, 3, 4)
	c.check(c.api("STREAM.MSG.DELETE."+name, `{"seq":3}`))
	c.leads(name, "drops the message", func(l reflect.Value) bool { return l.FieldByName("pending").Len() == 3 })
	ack("1", "1")
	c.stores(name, "has the ack, and no other", func(s *server.ConsumerState) bool { return s.AckFloor.Stream == 1 })

	before := time.Now().UnixNano()
	c.check(c.api("CONSUMER.RESET."+name+".c", ""))
	c.stores(name, "has delivered again", func(s *server.ConsumerState) bool { return s.Delivered.Consumer == 2 })
	c.stores(name, "knows when", func(s *server.ConsumerState) bool { // so the Guard has looked at it since
		return off(workaround.AckWait) || s.Pending[4] != nil && s.Pending[4].Timestamp > before
	})
	c.pending(name, 2, 4)
	ack("1", "2")
	c.stores(name, "has its floor at the first delivery", func(s *server.ConsumerState) bool {
		return s.AckFloor == server.SequencePair{Consumer: 1, Stream: 2}
	})
}

// resetPostponed shares an ack wait while a reset waits for its quorum.
func resetPostponed(c *cluster, name string) {
	// A reset to the stream's start has a race of its own: see testdata/untraced/reset-undone.txt of the daemon.
	c.check(c.deliver(name, "", "", "aaa")[0].Ack())
	c.pending(name, 2, 3)
	leader, resume := c.stopProposing(name)
	answers, err := c.js.Conn().SubscribeSync(nats.NewInbox())
	c.check(err)
	c.everyNodeKnows(answers.Subject)
	c.check(c.js.Conn().PublishRequest("$JS.API.CONSUMER.RESET."+name+".c", answers.Subject, nil))
	c.leads(name, "has the reset", func(l reflect.Value) bool { return l.FieldByName("rsm").Len() > 0 })
	leader.WithLock(func(l seam.Ledger) {
		l.SetAckWaitStart(3, 3, l.Pending()[3].Timestamp)
		resume()
	})
	_, err = answers.NextMsg(servertest.WaitTimeout)
	c.check(err)
	c.next(name)
	c.pending(name, 2)
}

// stopProposing has the leader of a stream's only consumer keep its proposals back. resume needs its lock.
func (c *cluster) stopProposing(name string) (leader seam.Ledger, resume func()) {
	var kick *chan struct{}
	var own chan struct{}
	c.leads(name, "stops proposing", func(consumer reflect.Value) bool {
		kick = (*chan struct{})(unsafe.Pointer(consumer.FieldByName("pch").UnsafeAddr()))
		if len(*kick) > 0 || !consumer.FieldByName("phead").IsNil() {
			return false
		}
		own, *kick = *kick, nil
		return true
	})
	c.everywhere(name, "has the consumer", func(m seam.Machine) bool {
		ledgers := m.Consumers()
		ledgers.All(func(l seam.Ledger) {
			if l.Term() != 0 {
				leader = l
			}
		})
		return true
	})
	return leader, func() {
		*kick = own
		own <- struct{}{}
	}
}
