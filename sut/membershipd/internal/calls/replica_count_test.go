package calls_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestAMissingReplicaCount(t *testing.T) {
	// A case is a list of requests, each with the fields that it adds and the replica count that must result.
	type request struct {
		verb, fields string
		want         int
	}
	steps := func(requests ...request) func(*cluster, string) {
		return func(c *cluster, name string) {
			for _, r := range requests {
				if got := c.declare(r.verb, name, r.fields); got != r.want {
					c.Fatalf("%+v gives %d replicas", r, got)
				}
			}
		}
	}
	const create, update, zero, one = "CREATE", "UPDATE", `,"num_replicas":0`, `,"num_replicas":1`
	clusterOf(t, 3, true, func(c *cluster) { c.options[0].Tags.Add("first") }).all(map[string]func(*cluster, string){
		"omitted":   steps(request{create, "", 3}, request{create, "", 3}, request{update, `,"max_msgs":5`, 3}),
		"zero":      steps(request{create, zero, 3}, request{update, zero, 3}),
		"single":    steps(request{create, one, 1}, request{create, zero, 1}, request{update, zero, 1}),
		"scaled":    steps(request{create, "", 3}, request{update, `,"num_replicas":2`, 2}, request{create, "", 2}),
		"async":     steps(request{create, `,"persist_mode":"async"`, 1}),
		"placed":    steps(request{create, `,"placement":{"tags":["first"]}`, 1}),
		"elsewhere": steps(request{create, `,"placement":{"tags":["!first"]}`, 2}),
	})
}

// After the restart, the meta leader has never heard of the third node, and so cannot place a replica on it.
func TestAStreamIsCreatedWhileANodeIsDown(t *testing.T) {
	c := newCluster(t, true)
	c.stop()
	c.options = c.options[:2]
	c.start(true)
	c.insist("the stream exists", func(c *cluster) error { return c.api("STREAM.CREATE.S", `{"name":"S"}`) })
	if got := c.declare("CREATE", "S", ""); got != 2 {
		t.Errorf("the stream has %d replicas, want one on each running node", got)
	}
}

// Only the meta leader runs a Guard. Another node has the subscription by which an earlier release is recognized.
func TestTheDefaultWaitsForTheEndOfAnUpgrade(t *testing.T) {
	c := newCluster(t, false)
	metaLeader := slices.IndexFunc(c.servers, (*server.Server).JetStreamIsLeader)
	c.guard[metaLeader]()
	old := c.servers[(metaLeader+1)%len(c.servers)]
	subject := "unibus.assignment.report." + old.Node()
	sub, err := c.connect(old, "SYS").SubscribeSync(subject)
	c.check(err)
	seen := func() bool { return c.servers[metaLeader].SystemAccount().SubscriptionInterest(subject) }
	c.until("the subscription arrives", seen)
	if got := c.declare("CREATE", "DURING", ""); got != 1 {
		t.Errorf("a stream has %d replicas, which an earlier release would not accept as the default", got)
	}

	c.check(sub.Unsubscribe())
	c.until("the subscription ends", func() bool { return !seen() })
	if got := c.declare("CREATE", "AFTER", ""); got != 3 {
		t.Errorf("after the upgrade, a stream has %d replicas", got)
	}
}

func TestAnOrderedConsumerReadsADefaultInterestStream(t *testing.T) {
	c := newCluster(t, true)
	c.createFrom("S", `{"name":"S","subjects":["S.*"],"retention":"interest"}`)
	c.check(c.consumer("S", "keeper", ""))
	c.publish("S", "ab")
	ordered, err := c.js.OrderedConsumer(c.Context(), "S", jetstream.OrderedConsumerConfig{})
	c.check(err)
	messages, err := ordered.Messages()
	c.check(err)
	defer messages.Stop()
	for _, want := range []string{"S.a", "S.b"} {
		m, err := messages.Next(jetstream.NextMaxWait(servertest.WaitTimeout))
		c.check(err)
		if m.Subject() != want {
			t.Errorf("got %s, want %s", m.Subject(), want)
		}
	}
}

// declare creates or updates a stream, and returns its replica count.
func (c *cluster) declare(verb, name, fields string) int {
	c.Helper()
	reply, err := c.js.Conn().Request("$JS.API.STREAM."+verb+"."+name,
		fmt.Appendf(nil, "{\"name\":%q%s}\n", name, fields), c.apiWait)
	c.check(err)
	var response server.JSApiStreamCreateResponse
	c.check(json.Unmarshal(reply.Data, &response))
	c.check(response.ToError())
	return response.Config.Replicas
}
