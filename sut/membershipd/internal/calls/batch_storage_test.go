package calls_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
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
