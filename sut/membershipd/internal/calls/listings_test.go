package calls_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// shortListings creates a sample of ephemeral consumers, and counts those that do not see want messages. It deletes
// each consumer at once, which must reach the node that the consumer was put on.
func (c *cluster) shortListings(stream, policy string, want uint64) (short int) {
	c.Helper()
	const sample = 25 // a random choice misses one of three nodes once in 25,000 runs
	for i := range sample {
		name := fmt.Sprint(policy, i)
		request := fmt.Appendf(nil, `{"stream_name":%q,"config":{"name":%q,"deliver_policy":%q,"num_replicas":1,
			"opt_start_seq":%d,"inactive_threshold":3600000000000}}`, stream, name, policy,
			map[string]int{"by_start_sequence": 1}[policy])
		msg, err := c.js.Conn().Request("$JS.API.CONSUMER.CREATE."+stream+"."+name, request, servertest.WaitTimeout)
		c.check(err)
		var created server.JSApiConsumerCreateResponse
		c.check(json.Unmarshal(msg.Data, &created))
		c.check(created.ToError())
		if created.NumPending != want {
			short++
		}
		c.check(c.api("CONSUMER.DELETE."+stream+"."+name, ""))
	}
	return short
}

func TestListingsSeeEveryAcknowledgedWrite(t *testing.T) {
	// lagging returns a case in which one follower lacks the second of two messages.
	lagging := func(more, policy string, onLeader bool) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, allowDirect+more)
			c.lagFollower(name)
			if short := c.shortListings(name, policy, 2); onLeader != (short == 0) {
				c.Errorf("%d consumers ran on the lagging follower", short)
			}
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"KV_keys":    lagging("", "all", true),
		"KV_chosen":  lagging(`,"metadata":{"unibus.follower_reads":"true"}`, "all", false),
		"KV_resumed": lagging("", "by_start_sequence", false),
		"events":     lagging("", "all", false),
	})
}

func TestAMetaLeaderWithoutAReplicaFindsTheStreamLeader(t *testing.T) {
	const name = "KV_pair"
	c := newCluster(t, true)
	c.create(name, allowDirect+`,"num_replicas":2`)
	outsider := c.servers[slices.IndexFunc(c.servers, func(srv *server.Server) bool {
		_, hasReplica := seam.FindStream(srv, "BUS", name)
		return !hasReplica
	})]
	c.until("the node without a replica leads the meta group", func() bool {
		for _, srv := range c.servers {
			if srv != outsider {
				_ = seam.MetaNode(srv).StepDown(outsider.NodeName()) // it fails on a follower
			}
		}
		return outsider.JetStreamIsLeader()
	})
	c.lagFollower(name)
	if short := c.shortListings(name, "all", 2); short > 0 {
		c.Errorf("%d consumers ran on the lagging follower", short)
	}
}
