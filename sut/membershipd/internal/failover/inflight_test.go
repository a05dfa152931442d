package failover_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// A paused leader reads publishes after the others have replaced it. Here they reach it while it is cut off.
func TestDeposedLeaderAnswersOnlyWhatIsNotStored(t *testing.T) {
	const noAnswerFor = 750 * time.Millisecond
	c := newCluster(t, 3)
	c.populate()
	js := servertest.JetStream(t, c.connect(0, "BUS"))
	servertest.Ask(t, "the stream takes objects", func(ctx context.Context) bool {
		_, err := js.UpdateStream(ctx, jetstream.StreamConfig{Name: "S0", Replicas: 3, Subjects: []string{"S0", "$O.>"}})
		return err == nil
	})
	deposed := c.leaderOf("S0", 0, 1, 2)
	c.stop[deposed]() // or it would step down
	answers := make(chan *nats.Msg, 100)
	nc := c.connect(deposed, "BUS")
	_, err := nc.ChanSubscribe("reply.*", answers)
	c.check(err)
	c.set(stalled, deposed, c.except(deposed)...)
	leader := c.leaderOf("S0", c.except(deposed)...)
	third := c.except(deposed, leader)[0]
	c.stop[leader]()
	c.stop[third]()
	atThird := c.connect(third, "BUS")
	servertest.Ask(t, "the third node reaches the successor", func(ctx context.Context) bool {
		_, err := atThird.RequestWithContext(ctx, "S0", nil)
		return err == nil
	})

	c.check(atThird.PublishRequest("S0", "reply.stored", []byte("stored")))
	c.untilLast(leader, "stored")
	c.set(stalled, third, leader)
	c.check(atThird.PublishRequest("S0", "reply.late", []byte("late")))
	for _, name := range []string{"stored", "late", "lost"} {
		c.check(nc.PublishRequest("S0", "reply."+name, []byte(name)))
	}
	c.check(nc.PublishRequest("$O.files.C.1", "reply.chunk", nil))
	c.check(servertest.Flush(nc))
	c.set(open, deposed, leader)
	c.until("it follows", func() bool { return c.member("S0", deposed).GroupLeader() == c.servers[leader].NodeName() })
	await.Sleep(t.Context(), noAnswerFor)
	c.set(open, third, leader)
	c.untilLast(leader, "late")

	var repeat []string
	read := func() bool {
		for len(answers) > 0 {
			if m := <-answers; m.Header.Get("Status") == "503" {
				repeat = append(repeat, m.Subject)
			}
		}
		return len(repeat) > 0
	}
	c.until("a client is told to repeat", read)
	await.Sleep(t.Context(), noAnswerFor)
	if read(); !slices.Equal(repeat, []string{"reply.lost"}) {
		t.Errorf("the clients of %q are told to repeat", repeat)
	}
}

func TestDeposedLeaderEndsItsPulls(t *testing.T) {
	c := newCluster(t, 3)
	c.populate()
	leaderAmong := func(nodes ...int) int {
		var i int
		c.until("the consumer has a leader", func() bool {
			i = slices.IndexFunc(nodes, func(n int) bool { return c.servers[n].JetStreamIsConsumerLeader("BUS", "S0", "C") })
			return i >= 0
		})
		return nodes[i]
	}
	deposed := leaderAmong(0, 1, 2)
	c.stop[deposed]() // or it would step down
	nc := c.connect(deposed, "BUS")
	answers, err := nc.SubscribeSync("reply")
	c.check(err)
	c.set(stalled, deposed, c.except(deposed)...) // it does not hear of its successor, and sends it no pull
	leaderAmong(c.except(deposed)...)
	c.check(nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S0.C", "reply", nil))
	c.check(servertest.Flush(nc))
	c.set(open, deposed, c.except(deposed)...)
	m, err := answers.NextMsg(servertest.Patience)
	c.check(err)
	if got := m.Header.Get("Description"); got != "Leadership Change" {
		t.Errorf("the pull ends with %q", got)
	}
}

// untilLast waits until a node's replica of S0 ends with a payload.
func (c *cluster) untilLast(node int, payload string) {
	c.t.Helper()
	replica, _ := seam.MachineOf(c.servers[node], "BUS", "S0")
	c.until("the stream has "+payload, func() bool {
		m, err := seam.Read(replica.Store().LoadLastMsg("S0", nil))
		return err == nil && string(m.Body) == payload
	})
}
