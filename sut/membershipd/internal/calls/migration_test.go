package calls_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

const (
	interestR3 = `,"retention":"interest"`
	interestR1 = interestR3 + `,"num_replicas":1`
	onlyA      = `,"filter_subject":"*.a"`
)

func TestAnInterestStreamKeepsItsMessagesWhileItMigrates(t *testing.T) {
	newCluster(t, true).all(map[string]func(*cluster, string){
		"moved": func(c *cluster, name string) {
			c.create(name, interestR1)
			c.check(c.consumer(name, "c", onlyA))
			old := c.move(name)
			c.publishUntil(name, func() bool { return !hosts(old, name) })
		},
		"grown": func(c *cluster, name string) {
			c.create(name, interestR1)
			c.check(c.consumer(name, "c", onlyA))
			c.editSoon(name, interestR3)
			c.publishUntil(name, func() bool { return c.consumerReplicas(name) == len(c.servers) })
		},
		"shrunk": func(c *cluster, name string) { // any replica may lead until it has left
			c.create(name, interestR3)
			c.check(c.consumer(name, "c", onlyA))
			c.publishUntil(name, func() bool { return c.consumerReplicas(name) == len(c.servers) })
			for _, srv := range c.servers {
				m, _ := unexported.MachineOf(srv, "BUS", name)
				c.check(unexported.BeforeRemovals(m.Store(), func(seq uint64, _ string) {
					if hosts(srv, name) {
						c.Errorf("%s has removed messages (sequence %d)", srv.Name(), seq)
					}
				}))
			}
			c.check(c.edit(name, interestR1))
			c.everywhere(name, "runs without Raft", func(m unexported.Machine) bool { return m.Group() == nil })
		},
	})
}

func hosts(srv *server.Server, stream string) bool {
	_, has := unexported.MachineOf(srv, "BUS", stream)
	return has
}

func (c *cluster) consumerReplicas(stream string) (n int) {
	for _, srv := range c.servers {
		if m, ok := unexported.MachineOf(srv, "BUS", stream); ok {
			ledgers, err := m.Ledgers()
			c.check(err)
			ledgers.Named("c", func(unexported.Ledger) { n++ })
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
		fmt.Appendf(nil, `{"server":%q}`, old.Name()), *patience)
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
	c.check(first.AckSync())
	c.holds(stream, pairs-1, 2*pairs)
}
