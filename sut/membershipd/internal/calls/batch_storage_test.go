package calls_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

//workaround:test batch-at-limit
func TestAStorageLimitCutsNoBatch(t *testing.T) {
	const limit, size, count = 50_000, 100, 400 // about four batches fit; the others meet evictions
	for name, tc := range map[string]struct {
		stream        string
		node, account int64
		refuses       bool
	}{
		"memory":   {`,"storage":"memory"`, limit, -1, true},
		"files":    {"", limit, -1, true},
		"account":  {"", 100 * limit, limit, true},
		"evicting": {`,"storage":"memory","max_bytes":50000`, limit, -1, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, false)
			c.limitAndGuard(tc.node, tc.account)
			c.create("S", `,"num_replicas":1,"allow_atomic":true`+tc.stream)
			var acked uint64
			for range count / 2 {
				letters := strings.Repeat("a", size)
				for _, answer := range []*nats.Subscription{c.sendBatch("S", letters), c.sendBatch("S", letters)} {
					if why := c.answer(answer).Error; why != nil {
						t.Logf("refused after %d messages: %v", acked, why)
					} else {
						acked += size
					}
				}
			}
			s, err := c.js.Stream(c.Context(), "S")
			c.check(err)
			refused := acked < size*count
			if stored := s.CachedInfo().State.LastSeq; stored != acked || acked == 0 || refused != tc.refuses {
				c.Errorf("of %d messages, %d are acknowledged and %d stored", size*count, acked, stored)
			}
		})
	}
}

// limitAndGuard restarts the servers with limits in bytes.
func (c *cluster) limitAndGuard(node, account int64) {
	c.stop()
	for _, o := range c.options {
		o.JetStreamMaxMemory, o.JetStreamMaxStore = node, node
	}
	c.start(false)
	c.healthy()
	for i, srv := range c.servers {
		bus, err := srv.LookupAccount("BUS")
		c.check(err)
		limits := bus.JetStreamUsage().Limits
		limits.MaxStore = account
		c.check(bus.UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}))
		c.overhear[i]()
		c.guard[i]()
	}
	c.insist("all nodes take replicas", func(c *cluster) error { return c.api("STREAM.CREATE.T", settings("T", "")) })
}

// duringBatch publishes the message a to the stream "S", and then the batch b, a, c. It calls f when the stream has
// stored the first two messages of the batch, and returns the answer to the batch.
func (c *cluster) duringBatch(f func(seam.Machine)) server.JSPubAckResponse {
	c.publish("S", "a")
	var once sync.Once
	for _, srv := range c.servers {
		if m, ok := seam.FindStream(srv, "BUS", "S"); ok {
			seam.BeforeRemovals(m.Store(), func(uint64, string) { once.Do(func() { f(m) }) }) // a replaces a
		}
	}
	return c.answer(c.sendBatch("S", "bac"))
}

// replacingBatches are the settings for duringBatch.
const replacingBatches = `,"num_replicas":1,"allow_atomic":true,"max_msgs_per_subject":1`

//workaround:test batch-at-limit
func TestABatchIsFinishedWhenOthersUseUpTheLimit(t *testing.T) {
	const limit = 50_000
	c := newCluster(t, false)
	c.limitAndGuard(limit, -1)
	c.create("S", replacingBatches)
	c.publish("T", "a")
	ack := c.duringBatch(func(seam.Machine) {
		c.check(c.js.Conn().Publish("T.a", make([]byte, limit)))
		c.holds("T", 2, 2)
	})
	c.check(ack.ToError())
	c.holds("S", 3, 4)
	c.until("the limit applies again", func() bool {
		reply, err := c.js.Conn().Request("S.a", nil, servertest.WaitTimeout)
		c.check(err)
		return strings.Contains(string(reply.Data), "insufficient resources")
	})
}
