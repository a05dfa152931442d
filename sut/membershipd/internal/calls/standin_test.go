package calls_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const (
	interestR3 = `,"retention":"interest"`
	interestR1 = interestR3 + `,"num_replicas":1`
	onlyA      = `,"filter_subject":"*.a"`
	// The server would refuse a stand-in for each of the consumer_limits.
	strict = `,"max_consumers":1,"consumer_limits":{"inactive_threshold":3600000000000,"max_ack_pending":5}`
)

//workaround:test interest-moved
func TestAnInterestStreamKeepsItsMessagesWhileItMigrates(t *testing.T) {
	newCluster(t, true).all(map[string]func(*cluster, string){
		"moved": func(c *cluster, name string) {
			c.create(name, interestR1+strict)
			c.check(c.consumer(name, "c", onlyA))
			old := c.move(name)
			c.publishUntil(name, func() bool { return !hosts(old, name) })
		},
		"grown": func(c *cluster, name string) {
			c.create(name, interestR1+strict)
			c.check(c.consumer(name, "c", onlyA))
			c.editSoon(name, interestR3+strict)
			c.publishUntil(name, func() bool { return c.consumerReplicas(name) == len(c.servers) })
		},
		"replaced": func(c *cluster, name string) {
			c.create(name, interestR3+strict+`,"num_replicas":2`)
			c.check(c.consumer(name, "c", onlyA))
			c.until("the consumer runs", func() bool { return c.consumerReplicas(name) == 2 })
			old := c.servers[slices.IndexFunc(c.servers, func(srv *server.Server) bool {
				return hosts(srv, name) && !srv.JetStreamIsStreamLeader("BUS", name)
			})]
			c.check(c.api("STREAM.PEER.REMOVE."+name, fmt.Sprintf(`{"peer":%q}`, old.Name())))
			c.publishUntil(name, func() bool { return !hosts(old, name) && c.consumerReplicas(name) == 2 })
		},
		"shrunk": func(c *cluster, name string) {
			c.createWithTwoMessages(name, onlyA)
			c.shrinkWithoutRemovals(name)
		},
		"paced": func(c *cluster, name string) {
			c.createWithTwoMessages(name, onlyA+`,"replay_policy":"original","ack_wait":3600000000000`)
			c.next(name)
			second, _ := c.next(name)
			c.check(second.AckSync(nats.AckWait(servertest.WaitTimeout)))
			c.holds(name, 1, 2) // so the stand-ins have given up both, and only the consumer keeps the first
			c.shrinkWithoutRemovals(name)
		},
	})
}

func (c *cluster) createWithTwoMessages(name, consumer string) {
	c.create(name, interestR3)
	c.check(c.consumer(name, "c", consumer))
	c.until("the consumer runs", func() bool { return c.consumerReplicas(name) == len(c.servers) })
	c.publish(name, "aa")
	c.holds(name, 2, 2)
}

// shrinkWithoutRemovals watches all replicas, because any may lead until it has left.
func (c *cluster) shrinkWithoutRemovals(name string) {
	for _, srv := range c.servers {
		m, _ := seam.FindStream(srv, "BUS", name)
		seam.BeforeRemovals(m.Store(), func(seq uint64, _ string) {
			if hosts(srv, name) {
				c.Errorf("%s has removed messages (sequence %d)", srv.Name(), seq)
			}
		})
	}
	c.check(c.edit(name, interestR1))
	c.everywhere(name, "runs without Raft", func(m seam.Machine) bool { return m.Group() == nil })
}

func TestAConsumerThatIsCreatedDuringAMoveGetsItsMessages(t *testing.T) {
	const name = "joined"
	c := newCluster(t, true)
	c.orderEdits(nil)
	c.create(name, interestR1+strict+`,"max_consumers":2`)
	c.check(c.consumer(name, "early", `,"filter_subject":"*.z"`)) // the move waits for it
	old := c.move(name)
	c.until("the new replica exists", func() bool {
		return slices.ContainsFunc(c.servers, func(srv *server.Server) bool { return srv != old && hosts(srv, name) })
	})
	c.insist("the consumer is created", func(c *cluster) error { return c.consumer(name, "c", onlyA) })
	c.publishUntil(name, func() bool { return !hosts(old, name) })
}

// After a restart, a file is in the way of the consumer's directory on one node.
func TestAnInterestStreamKeepsMessagesForAConsumerThatCannotStart(t *testing.T) {
	const name = "unstarted"
	c := newCluster(t, true)
	c.create(name, interestR3)
	c.check(c.consumer(name, "c", onlyA))
	c.until("the consumer runs", func() bool { return c.consumerReplicas(name) == len(c.servers) })
	dir := filepath.Join(c.servers[2].StoreDir(), "BUS", "streams", name, "obs", "c")
	c.stop()
	c.check(errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)))
	c.start(true)
	c.until("the consumer has failed", func() bool {
		_, failed := c.warnings.Load(seam.ConsumerFailed)
		return failed
	})
	c.publish(name, "ab")
	c.holds(name, 1, 2)
}

func hosts(srv *server.Server, stream string) bool {
	_, has := seam.FindStream(srv, "BUS", stream)
	return has
}

func (c *cluster) consumerReplicas(stream string) (n int) {
	for _, srv := range c.servers {
		if m, ok := seam.FindStream(srv, "BUS", stream); ok {
			ledgers := m.Consumers()
			ledgers.WithConsumer("c", func(seam.Ledger) { n++ })
		}
	}
	return n
}

// editSoon does not wait for the answer, which comes at the end of a migration.
func (c *cluster) editSoon(name, more string) {
	c.check(c.js.Conn().PublishRequest("$JS.API.STREAM.UPDATE."+name, "nobody", []byte(settings(name, more))))
}

// move begins to move a single replica, and returns its node.
func (c *cluster) move(stream string) *server.Server {
	old := c.servers[slices.IndexFunc(c.servers, func(srv *server.Server) bool { return hosts(srv, stream) })]
	msg, err := c.connect(old, "SYS").Request(fmt.Sprintf(server.JSApiServerStreamMoveT, "BUS", stream),
		fmt.Appendf(nil, `{"server":%q}`, old.Name()), servertest.WaitTimeout)
	c.check(err)
	var answer server.ApiResponse
	c.check(json.Unmarshal(msg.Data, &answer))
	c.check(answer.ToError())
	return old
}

// publishUntil sends pairs of messages, of which the consumer wants the first. In the end each replica must have just
// those, and give up one for its ack.
func (c *cluster) publishUntil(stream string, done func() bool) {
	var pairs uint64
	c.until("the migration is over", func() bool {
		c.publish(stream, "ab")
		pairs++
		return done()
	})
	c.holds(stream, pairs, 2*pairs)
	first, _ := c.next(stream)
	c.check(first.AckSync(nats.AckWait(servertest.WaitTimeout)))
	c.holds(stream, pairs-1, 2*pairs)
}

// The second message comes an hour after the first, by its timestamp.
func TestAnInterestStreamKeepsAMessageThatIsHeldBack(t *testing.T) {
	const name = "held"
	c := newCluster(t, true)
	c.create(name, interestR1)
	c.check(c.consumer(name, "quick", ""))
	c.publish(name, "a")
	c.everywhere(name, "takes a later message", func(m seam.Machine) bool {
		return m.Store().StoreRawMsg(name+".a", nil, nil, 2, time.Now().Add(time.Hour).UnixNano(), 0, false) == nil
	})
	c.check(c.consumer(name, "c", `,"replay_policy":"original"`))
	paced, err := c.js.Conn().SubscribeSync(nats.NewInbox())
	c.check(err)
	c.everyNodeKnows(paced.Subject)
	c.check(c.js.Conn().PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+name+".c", paced.Subject, []byte("2")))
	first, err := paced.NextMsg(servertest.WaitTimeout)
	c.check(err)
	c.leads(name, "holds the second message", func(consumer reflect.Value) bool {
		return consumer.FieldByName("sseq").Uint() == 3
	})
	for range 2 {
		msg, err := c.js.Conn().Request("$JS.API.CONSUMER.MSG.NEXT."+name+".quick", nil, servertest.WaitTimeout)
		c.check(err)
		c.check(msg.AckSync(nats.AckWait(servertest.WaitTimeout)))
	}
	c.check(first.AckSync(nats.AckWait(servertest.WaitTimeout)))
	c.holds(name, 1, 2)
	c.check(c.api("CONSUMER.DELETE."+name+".c", ""))
	c.holds(name, 0, 2)
}

//workaround:test pending-refiltered
func TestAnInterestStreamKeepsMessagesAfterAFilterIsRemoved(t *testing.T) {
	removed := func(stream string) func(*cluster, string) {
		return func(c *cluster, name string) {
			edit := func(filter string) {
				c.check(c.consumer(name, "c", filter))
				c.everywhere(name, "has the edit", func(m seam.Machine) (ok bool) {
					ledgers := m.Consumers()
					ledgers.WithConsumer("c", func(l seam.Ledger) { ok = (l.Config().FilterSubject == "") == (filter == "") })
					return ok
				})
			}
			c.create(name, stream)
			edit(onlyA)
			edit("")
			c.publish(name, "ab")
			c.holds(name, 2, 2)
			edit(onlyA)
			c.holds(name, 1, 2)
			c.publish(name, "ba")
			c.holds(name, 2, 4)
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){"three": removed(interestR3), "one": removed(interestR1)})
}
