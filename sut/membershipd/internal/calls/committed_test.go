package calls_test

import (
	"encoding/binary"
	"reflect"
	"testing"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// The leader keeps the proposal of a redelivery back, while the group commits an entry about the first delivery.
func TestARedeliveryWaitsForItsOwnEntry(t *testing.T) {
	const (
		name        = "early"
		advisory    = server.JSAdvisoryConsumerMsgTerminatedPre + "." + name + ".c"
		opDelivered = 7
		marked      = 1 << 62 // the time in that entry
	)
	c := newCluster(t, true)
	c.create(name, "")
	got := make(chan *nats.Msg, 8)
	for _, subject := range []string{name, advisory} {
		_, err := c.js.Conn().ChanSubscribe(subject, got)
		c.check(err)
		c.everyNodeKnows(subject)
	}
	next := func() *nats.Msg {
		c.until("a message comes", func() bool { return len(got) > 0 })
		return <-got
	}
	c.check(c.consumer(name, "c", `,"ack_wait":3600000000000,"deliver_subject":"early"`))
	c.publish(name, "a")
	first := next()

	leader, node, resume := c.stopProposing(name)
	c.check(first.Nak())
	c.leads(name, "queues a redelivery", func(l reflect.Value) bool { return l.FieldByName("dseq").Uint() == 3 })
	c.check(node.Propose(node.Term(), binary.AppendVarint([]byte{opDelivered, 1, 1, 1}, marked)))
	c.stores(name, "has that entry", func(s *server.ConsumerState) bool {
		return s.Pending[1] != nil && s.Pending[1].Timestamp == marked // a follower may lack the first delivery
	})

	leader.Locked(func(l seam.Ledger) { // the advisory takes the way of the deliveries
		l.Announce(server.JSConsumerDeliveryTerminatedAdvisory{Stream: name, Consumer: "c"})
		resume()
	})
	if msg := next(); msg.Subject != advisory {
		t.Fatalf("%s comes before its entry is committed", msg.Reply)
	}
	if meta, err := next().Metadata(); err != nil || meta.Sequence.Consumer != 2 {
		t.Errorf("the redelivery is %+v (%v)", meta, err)
	}
}

// stopProposing has the leader of a stream's only consumer keep its proposals back. resume needs its lock.
func (c *cluster) stopProposing(name string) (leader seam.Ledger, node server.RaftNode, resume func()) {
	var kick *chan struct{}
	var own chan struct{}
	c.leads(name, "stops proposing", func(consumer reflect.Value) bool {
		node = *(*server.RaftNode)(unsafe.Pointer(consumer.FieldByName("node").UnsafeAddr()))
		kick = (*chan struct{})(unsafe.Pointer(consumer.FieldByName("pch").UnsafeAddr()))
		if len(*kick) > 0 || !consumer.FieldByName("phead").IsNil() {
			return false
		}
		own, *kick = *kick, nil
		return true
	})
	c.everywhere(name, "has the consumer", func(m seam.Machine) bool {
		ledgers, err := m.Ledgers()
		c.check(err)
		ledgers.All(func(l seam.Ledger) {
			if l.Term() != 0 {
				leader = l
			}
		})
		return true
	})
	return leader, node, func() {
		*kick = own
		own <- struct{}{}
	}
}
