package calls_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

//workaround:test ack-wait
func TestAckWaitOutlastsAnElection(t *testing.T) {
	newCluster(t, true).all(map[string]func(*cluster, string){
		"at-once": func(c *cluster, name string) {
			from, _ := c.deliverBacklog(name)
			c.check(c.api("CONSUMER.LEADER.STEPDOWN."+name+".c", ""))
			c.ackWaitBegan(name, from, from.Add(time.Hour))
		},
		"later": func(c *cluster, name string) {
			from, to := c.deliverBacklog(name)
			c.ackWaitBegan(name, from, to)
			c.check(c.api("CONSUMER.LEADER.STEPDOWN."+name+".c", ""))
			c.publish(name, "a")
			if _, seq := c.next(name); seq != 2 {
				c.Errorf("the new leader delivers %d, want 2", seq)
			}
			c.ackWaitBegan(name, from.Truncate(time.Second), to) // a snapshot has whole seconds
		},
	})
}

// deliverBacklog delivers a message that is older than its consumer, and returns when it did so.
func (c *cluster) deliverBacklog(name string) (from, to time.Time) {
	c.create(name, "")
	c.publish(name, "a")
	c.check(c.consumer(name, "c", `,"ack_wait":3600000000000`))
	c.pending(name)
	from = time.Now()
	c.next(name)
	return from, time.Now()
}

func (c *cluster) ackWaitBegan(name string, from, to time.Time) {
	c.Helper()
	c.stores(name, "knows the time of delivery", func(state *server.ConsumerState) bool {
		p := state.Pending[1]
		return p != nil && from.UnixNano() <= p.Timestamp && p.Timestamp <= to.UnixNano()
	})
}
