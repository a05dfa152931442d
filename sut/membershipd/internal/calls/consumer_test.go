package calls_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// removals take the second of the messages a, b, a.
var removals = map[string]func(c *cluster, name string){
	"purge": func(c *cluster, name string) {
		for range 2 {
			c.check(c.api("STREAM.PURGE."+name, `{"filter":"`+name+`.b"}`))
		}
	},
	"delete": func(c *cluster, name string) { c.check(c.api("STREAM.MSG.DELETE."+name, `{"seq":2}`)) },
	"rollup": func(c *cluster, name string) {
		_, err := c.js.PublishMsg(c.Context(), &nats.Msg{Subject: name + ".b", Header: nats.Header{"Nats-Rollup": {"sub"}}})
		c.check(err)
	},
}

//workaround:test paced-skip held
//workaround:test paced-skip paced
//workaround:test consumer-start filters-R3
//workaround:test block-times start-time
//workaround:test interest-failed-jobs failed
//workaround:test ack-all-removed all-delete-R3
//workaround:test ack-all-removed inherited
func TestOnlyAcksMoveTheFloor(t *testing.T) {
	cases := map[string]func(*cluster, string){"paced": paced, "new-leader": newLeader, "bulk": bulk, "failed": failedJob,
		"held": held, "inherited": inherited, "start-time": startTime}
	for shape, more := range map[string]string{"R3": "", "R1": `,"num_replicas":1`,
		"memory": `,"storage":"memory","retention":"interest"`} {
		for how, remove := range removals {
			cases["all-"+how+"-"+shape] = func(c *cluster, name string) {
				msgs := c.deliver(name, more, `,"ack_policy":"all"`, "aba")
				advisories, err := c.js.Conn().SubscribeSync(server.JSAdvisoryConsumerMsgTerminatedPre + "." + name + ".c")
				c.check(err)
				c.everyNodeKnows(advisories.Subject)
				remove(c, name)
				_, err = advisories.NextMsg(servertest.WaitTimeout)
				c.check(err)
				c.comesAgain(name, msgs[0], 1)
				c.check(msgs[0].Respond(server.AckAck))
				c.pending(name, 3)
			}
		}
		cases["filters-"+shape] = func(c *cluster, name string) {
			c.create(name, more+`,"retention":"limits"`)
			c.publish(name, "a")
			start := time.Now().Format(time.RFC3339Nano)
			c.publish(name, "abb")
			c.holds(name, 4, 4)
			c.check(c.consumer(name, "c", fmt.Sprintf(
				`,"deliver_policy":"by_start_time","opt_start_time":%q,"filter_subjects":["%s.a","%[2]s.b"]`, start, name)))
			if _, seq := c.next(name); seq != 2 {
				c.Errorf("the consumer begins at %d, want 2", seq)
			}
		}
		cases["explicit-"+shape] = func(c *cluster, name string) {
			msgs := c.deliver(name, more, "", "abba")
			removals["purge"](c, name)
			c.pending(name, 1, 4)
			c.check(msgs[3].AckSync(nats.AckWait(servertest.WaitTimeout)))
			c.comesAgain(name, msgs[0], 1)
			c.check(msgs[0].Respond(server.AckAck))
			c.pending(name)
		}
	}
	newCluster(t, true).all(cases)
}

// bulk also acknowledges a removed message.
func bulk(c *cluster, name string) {
	msgs := c.deliver(name, "", `,"ack_policy":"all"`, "abba")
	removals["purge"](c, name)
	c.holds(name, 2, 4)
	c.comesAgain(name, msgs[0], 1)
	c.pending(name, 1, 2, 3, 4)
	c.check(msgs[2].Ack())
	c.pending(name, 4)
}

// inherited purges nothing right after an election. No leader may propose an ack of the removed message: a replica
// on 2.15.3 would apply it to the earlier ones too.
func inherited(c *cluster, name string) {
	msgs := c.deliver(name, "", `,"ack_policy":"all"`, "aaba")
	c.check(msgs[0].AckSync(nats.AckWait(servertest.WaitTimeout)))
	c.check(c.api("STREAM.MSG.DELETE."+name, `{"seq":3}`))
	c.holds(name, 3, 4)
	var term uint64
	c.leads(name, "has a term", func(l reflect.Value) bool { term = l.FieldByName("term").Uint(); return true })
	c.check(c.api("CONSUMER.LEADER.STEPDOWN."+name+".c", ""))
	c.leads(name, "is new", func(l reflect.Value) bool {
		return l.FieldByName("term").Uint() > term && l.FieldByName("pending").Len() > 0
	})
	removals["purge"](c, name)
	c.publish(name, "a")
	c.next(name) // follows any such ack in the log
	c.pending(name, 2, 3, 4, 5)
}

func newLeader(c *cluster, name string) {
	c.deliver(name, "", `,"ack_policy":"all"`, "ab")
	removals["delete"](c, name)
	c.holds(name, 1, 2)
	c.check(c.consumer(name, "c", `,"ack_policy":"all","ack_wait":100000000`))
	c.check(c.api("CONSUMER.LEADER.STEPDOWN."+name+".c", ""))
	c.next(name)
	c.next(name)
	msg, _ := c.next(name)
	c.check(msg.Ack())
	c.pending(name)
}

// paced acknowledges the first message while the consumer holds the second one back.
func paced(c *cluster, name string) {
	c.create(name, "")
	c.publish(name, "a")
	await.Sleep(c.Context(), 2*time.Second) // the pace
	c.publish(name, "a")
	c.holds(name, 2, 2)
	c.check(c.consumer(name, "c", `,"replay_policy":"original","ack_wait":1000000000,"deliver_subject":"paced"`))
	sub, err := c.js.Conn().SubscribeSync("paced")
	c.check(err)
	for {
		msg, err := sub.NextMsg(servertest.WaitTimeout)
		c.check(err)
		meta, err := msg.Metadata()
		c.check(err)
		if meta.Sequence.Stream == 1 {
			c.check(msg.Ack())
		} else if meta.NumDelivered > 1 {
			return
		}
	}
}

// The test acknowledges the second message while the consumer delays its redelivery.
//
//workaround:test paced-skip
func TestAnAckOutlastsAHeldRedelivery(t *testing.T) {
	const pace = 3 * time.Second
	outlasts := func(stream string, push bool) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, stream)
			c.publish(name, "a")
			await.Sleep(c.Context(), pace)
			c.publish(name, "aa")
			c.holds(name, 3, 3)
			sub, err := c.js.Conn().SubscribeSync(name)
			c.check(err)
			c.everyNodeKnows(name)
			consumer := `,"replay_policy":"original","ack_wait":3600000000000,"max_ack_pending":2`
			if push {
				consumer += fmt.Sprintf(`,"deliver_subject":%q`, name)
			}
			c.check(c.consumer(name, "c", consumer))
			if pull := "$JS.API.CONSUMER.MSG.NEXT." + name + ".c"; !push {
				c.everyNodeKnows(pull)
				c.check(c.js.Conn().PublishRequest(pull, name, []byte("4"))) // exactly the expected deliveries
			}
			next := func(want uint64) *nats.Msg {
				msg, err := sub.NextMsg(servertest.WaitTimeout)
				c.check(err)
				meta, err := msg.Metadata()
				c.check(err)
				if meta.Sequence.Stream != want {
					c.Fatalf("the consumer delivers %d, want %d", meta.Sequence.Stream, want)
				}
				return msg
			}
			first, second := next(1), next(2)
			c.everyNodeKnows(first.Reply)
			// A redelivery is delayed by the time between its message and the message delivered before it.
			c.check(first.Nak(nats.AckWait(servertest.WaitTimeout)))
			next(1)
			nakSentAt := time.Now()
			c.check(second.Respond(server.AckNak))
			c.leads(name, "holds the redelivery back", func(consumer reflect.Value) bool {
				return consumer.FieldByName("rdc").MapIndex(reflect.ValueOf(uint64(2))).IsValid()
			})
			c.check(second.AckSync(nats.AckWait(servertest.WaitTimeout)))
			if time.Since(nakSentAt) >= pace {
				return // the machine was too slow to acknowledge during the delay
			}
			next(3) // it needs the room of the second one
			c.pending(name, 1, 3)
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"pushed": outlasts("", true), "pulled": outlasts("", false), "R1": outlasts(`,"num_replicas":1`, false)})
}

// held purges a later message while the rate limit holds the second one back, for hours.
func held(c *cluster, name string) {
	c.create(name, `,"num_replicas":1,"max_msg_size":10000`)
	for range 2 {
		_, err := c.js.Publish(c.Context(), name+".a", make([]byte, 9000), jetstream.WithRetryAttempts(999))
		c.check(err)
	}
	c.publish(name, "b")
	sub, err := c.js.Conn().SubscribeSync(name)
	c.check(err)
	c.check(c.consumer(name, "c", `,"rate_limit_bps":8,"deliver_subject":"held"`))
	msg, err := sub.NextMsg(servertest.WaitTimeout)
	c.check(err)
	c.everyNodeKnows(msg.Reply)
	c.check(msg.AckSync(nats.AckWait(servertest.WaitTimeout)))
	c.leads(name, "holds a message back", func(l reflect.Value) bool { return l.FieldByName("sseq").Uint() == 3 })
	// A restart may come at any moment, so the store must be right as soon as the server has updated it.
	var saved *server.ConsumerState
	for _, srv := range c.servers {
		if m, ok := seam.FindStream(srv, "BUS", name); ok {
			m.Consumers().All(func(l seam.Ledger) {
				passed := server.SequencePair{Consumer: 1, Stream: 2} // as in the leader's memory
				c.check(l.Store().Update(&server.ConsumerState{Delivered: passed, AckFloor: passed}))
				saved, err = l.Store().State()
				c.check(err)
			})
		}
	}
	owesSecond := func(state *server.ConsumerState) bool {
		return state.Delivered.Stream == 1 && state.AckFloor.Stream == 1
	}
	if !owesSecond(saved) {
		c.Fatalf("the store has the state %+v", saved)
	}
	removals["purge"](c, name)
	c.stores(name, "owes the second message", owesSecond)
}

// leads waits for the memory of the leader of a stream's only consumer.
func (c *cluster) leads(name, what string, good func(consumer reflect.Value) bool) {
	js, _ := reflect.TypeFor[server.Account]().FieldByName("js")
	streams, _ := js.Type.Elem().FieldByName("streams")
	consumers, _ := streams.Type.Elem().Elem().FieldByName("consumers")
	c.until("the leader "+what, func() (ok bool) {
		for _, srv := range c.servers {
			if m, exists := seam.FindStream(srv, "BUS", name); exists {
				ledgers := m.Consumers()
				ledgers.All(func(l seam.Ledger) {
					consumer := reflect.NewAt(consumers.Type.Elem().Elem(), reflect.ValueOf(l).Field(0).UnsafePointer())
					ok = ok || l.Term() != 0 && good(consumer.Elem())
				})
			}
		}
		return ok
	})
}

func (c *cluster) deliver(name, stream, consumer, letters string) (msgs []*nats.Msg) {
	c.create(name, `,"allow_rollup_hdrs":true`+stream)
	c.check(c.consumer(name, "c", `,"ack_wait":3600000000000`+consumer))
	c.pending(name)
	c.publish(name, letters)
	for range letters {
		msg, _ := c.next(name)
		msgs = append(msgs, msg)
	}
	return msgs
}

func (c *cluster) comesAgain(name string, msg *nats.Msg, want uint64) {
	c.Helper()
	// A purge empties the queue of redeliveries, until the ack wait ends. So it must come before the nak.
	var committed uint64
	for range 2 {
		c.everywhere(name, "has applied the removal", func(m seam.Machine) bool {
			if m.Node() == nil {
				return true
			}
			_, commit, applied := m.Node().Progress()
			committed = max(committed, commit)
			return applied >= committed
		})
	}
	c.check(msg.Nak(nats.AckWait(servertest.WaitTimeout)))
	if _, seq := c.next(name); seq != want {
		c.Fatalf("after a nak of %d comes %d", want, seq)
	}
}

func (c *cluster) pending(name string, want ...uint64) {
	c.Helper()
	c.stores(name, fmt.Sprint("waits for the acks ", want), func(state *server.ConsumerState) bool {
		return slices.Equal(slices.Sorted(maps.Keys(state.Pending)), want)
	})
}

// stores waits for the stores of a stream's only consumer.
func (c *cluster) stores(name, what string, good func(*server.ConsumerState) bool) {
	c.Helper()
	c.everywhere(name, what, func(m seam.Machine) (ok bool) {
		ledgers := m.Consumers()
		ledgers.EachAcking("", func(l seam.Ledger) {
			state, err := l.Store().State()
			ok = err == nil && good(state)
		})
		return ok
	})
}
