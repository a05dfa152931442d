package calls_test

import (
	"fmt"
	"reflect"
	"sync/atomic"
	"testing"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

func failedJob(c *cluster, name string) {
	c.failFirstJob(name)
	c.keepsFirstJob(name)
}

// TestALateAckEndsFailedJobs lets the second and the third message fail. Then it acknowledges all but the third.
func TestALateAckEndsFailedJobs(t *testing.T) {
	late := func(stream string) func(*cluster, string) {
		return func(c *cluster, name string) {
			msgs := c.deliver(name, stream, `,"ack_policy":"all","max_deliver":1`, "abc")
			c.check(msgs[1].Nak())
			c.check(msgs[2].Nak())
			_, err := c.js.Conn().Request("$JS.API.CONSUMER.MSG.NEXT."+name+".c", []byte(`{"batch":1,"expires":100000000}`),
				servertest.WaitTimeout) // the leader gives them up when it looks for a message
			c.check(err)
			c.pending(name, 1)
			c.check(msgs[0].Ack())
			c.holds(name, 2, 3)
			c.check(c.js.Conn().Publish(msgs[1].Reply, server.AckAck))
			c.holds(name, 1, 3)
			c.publish(name, "d")
			later, _ := c.next(name)
			c.check(later.Ack())
			c.holds(name, 0, 4)
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){"replicated": late(interestR3), "single": late(interestR1)})
}

// failFirstJob lets the first of three messages use up its deliveries.
func (c *cluster) failFirstJob(name string) {
	msgs := c.deliver(name, "", `,"max_deliver":1`, "ab")
	c.check(msgs[0].Nak())
	c.check(msgs[1].AckSync(nats.AckWait(servertest.WaitTimeout)))
	c.publish(name, "c")
	later, _ := c.next(name)
	c.pending(name, 3)
	c.check(later.Ack())
	c.pending(name)
	c.check(c.edit(name, `,"retention":"interest"`))
	c.everywhere(name, "has the new retention", func(m seam.Machine) bool {
		return m.Config().Retention == server.InterestPolicy
	})
}

// keepsFirstJob has the server check its interest, as it does after each election.
func (c *cluster) keepsFirstJob(name string) {
	js, _ := reflect.TypeFor[server.Account]().FieldByName("js")
	streams, _ := js.Type.Elem().FieldByName("streams")
	c.everywhere(name, "has only the failed message", func(m seam.Machine) bool {
		stream := reflect.ValueOf(m).Field(0).UnsafePointer()
		ended, err := seamtest.Field[atomic.Bool](reflect.NewAt(streams.Type.Elem().Elem(), stream).Elem(), "cisrun")
		if err != nil || !ended.Load() && !off(workaround.InterestFailedJobs) {
			return false
		}
		checkInterestState(stream)
		state := m.Store().State()
		return state.FirstSeq == 1 && state.Msgs == 1
	})
}

// restoredLaggard restores an interest stream whose messages only its last consumer needs.
func restoredLaggard(c *cluster, name string) {
	const interest, ahead = `,"retention":"interest"`, 8
	c.create(name, "")
	c.publish(name, "ab")
	for i := range ahead {
		c.check(c.consumer(name, fmt.Sprint("a", i), ""))
	}
	c.check(c.consumer(name, "c", ""))
	consumers := func(m seam.Machine) (names []string) {
		all := m.Consumers()
		all.EachAcking("", func(l seam.Ledger) { names = append(names, l.Config().Durable) })
		return names
	}
	c.everywhere(name, "has the consumers", func(m seam.Machine) bool { return len(consumers(m)) > ahead })
	for i := range ahead {
		c.insist("a consumer is past the messages", func(c *cluster) error {
			return c.api(fmt.Sprint("CONSUMER.RESET.", name, ".a", i), `{"seq":3}`)
		})
	}
	c.restore(name, interest, c.saveAndDelete(name))
	c.everywhere(name, "got the laggard first", func(m seam.Machine) bool {
		got := consumers(m)
		return len(got) > ahead && got[0] == "c"
	})
	c.holds(name, 2, 2)
}

//go:linkname checkInterestState github.com/nats-io/nats-server/v2/server.(*stream).checkInterestState
func checkInterestState(stream unsafe.Pointer)

// Each store gets a redelivery again after the ack that covered it, as when it replays its Raft log.
//
//workaround:test redelivered-stays
func TestAReplayedRedeliveryIsNoFailedJob(t *testing.T) {
	const name = "replayed"
	c := newCluster(t, true)
	c.create(name, `,"retention":"interest"`)
	c.check(c.consumer(name, "c", `,"ack_policy":"all","max_deliver":3,"ack_wait":3600000000000`))
	c.check(c.consumer(name, "slow", ""))
	c.everywhere(name, "has its consumers", func(m seam.Machine) bool { return m.Store().State().Consumers == 2 })
	c.publish(name, "abc")
	c.next(name)
	second, _ := c.next(name)
	c.next(name)
	c.check(second.AckSync(nats.AckWait(servertest.WaitTimeout)))
	stores := func(what string, good func(server.ConsumerStore, *server.ConsumerState) bool) {
		c.everywhere(name, what, func(m seam.Machine) (ok bool) {
			ledgers := m.Consumers()
			ledgers.WithConsumer("c", func(l seam.Ledger) {
				state, err := l.Store().State()
				ok = err == nil && good(l.Store(), state)
			})
			return ok
		})
	}
	stores("replays", func(store server.ConsumerStore, state *server.ConsumerState) bool {
		return state.AckFloor.Stream == 2 && store.UpdateDelivered(4, 1, 2, 1) == nil
	})
	stores("counts no redelivery", func(_ server.ConsumerStore, state *server.ConsumerState) bool {
		return len(state.Redelivered) == 0
	})
	c.check(c.api("CONSUMER.DELETE."+name+".slow", ""))
	c.holds(name, 1, 3)
}
