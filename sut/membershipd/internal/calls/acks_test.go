package calls_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

//workaround:test ack-all-stale
func TestAnAckOfAMessageThatIsNotPending(t *testing.T) {
	const cumulative = `,"ack_policy":"all"`
	// The consumer waits for the acks of 1, 3 and 5. The answer names 2, and a delivery that it has not made.
	stray := func(stream, body string, left ...uint64) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, stream)
			c.check(c.consumer(name, "c", cumulative+`,"ack_wait":3600000000000,"filter_subject":"`+name+`.a"`))
			c.pending(name)
			c.publish(name, "ababa")
			c.next(name)
			third, _ := c.next(name)
			c.next(name)
			c.pending(name, 1, 3, 5)
			_, err := c.js.Conn().Request(fmt.Sprintf("$JS.ACK.%s.c.1.2.20.1.0", name), []byte(body), servertest.WaitTimeout)
			c.check(err)
			c.pending(name, left...)
			c.check(third.AckSync(nats.AckWait(servertest.WaitTimeout)))
			c.pending(name, 5)
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"R3":       stray("", "+ACK", 3, 5),
		"R1":       stray(`,"num_replicas":1`, "", 3, 5),
		"term":     stray("", "+TERM", 3, 5),
		"progress": stray("", "+WPI", 1, 3, 5),
		"ephemeral": func(c *cluster, name string) {
			c.create(name, `,"num_replicas":1`)
			c.check(c.api("CONSUMER.CREATE."+name+".c",
				`{"stream_name":"ephemeral","config":{"name":"c","inactive_threshold":3600000000000`+cumulative+`}}`))
			c.leads(name, "vets its acks", func(consumer reflect.Value) bool {
				return consumer.FieldByName("ackMsgs").Elem().FieldByName("msz").Uint() > 0
			})
		},
		"removed": func(c *cluster, name string) {
			msgs := c.deliver(name, "", cumulative, "abcd")
			c.check(msgs[1].Nak(nats.AckWait(servertest.WaitTimeout)))
			again, _ := c.next(name)
			c.check(c.api("STREAM.MSG.DELETE."+name, `{"seq":2}`))
			c.holds(name, 3, 4)
			c.check(again.AckSync(nats.AckWait(servertest.WaitTimeout)))
			c.check(msgs[2].AckSync(nats.AckWait(servertest.WaitTimeout)))
			c.pending(name, 4)
		},
	})
}

// A paced consumer's floor passes the message that it holds back. The test puts it there just before the ack.
func TestAnAckBelowAPassedFloorCounts(t *testing.T) {
	const name = "passed"
	c := newCluster(t, true)
	msgs := c.deliver(name, "", `,"ack_policy":"all"`, "a")
	c.leads(name, "has passed the message", func(consumer reflect.Value) bool {
		*(*uint64)(consumer.FieldByName("asflr").Addr().UnsafePointer()) = 1
		return true
	})
	c.check(msgs[0].AckSync(nats.AckWait(servertest.WaitTimeout)))
	c.pending(name)
}
