package calls_test

import (
	"fmt"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

// A crash keeps what the nodes have in the moment of the answer, so this test waits for nothing after it.
func TestARestoreSucceedsOnceItIsDurable(t *testing.T) {
	const consumers = 8
	restoredOn := func(nodes int, more string) func(*cluster, string) {
		return func(c *cluster, name string) {
			more += `,"retention":"interest"`
			c.create(name, more)
			for i := range consumers {
				c.check(c.consumer(name, fmt.Sprint("c", i), ""))
			}
			c.publish(name, "ab")
			c.restore(name, more, c.saveAndDelete(name))
			complete := 0
			for _, srv := range c.servers {
				m, has := unexported.MachineOf(srv, "BUS", name)
				has = has && m.Store().State().Msgs == 2 && m.Store().State().Consumers >= consumers
				for i := range consumers {
					has = has && !m.Unassigned(fmt.Sprint("c", i))
				}
				if has {
					complete++
				}
			}
			if complete < nodes {
				c.Errorf("%d nodes have the messages and the assigned consumers, want %d", complete, nodes)
			}
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){
		"files":  restoredOn(1, ""),
		"memory": restoredOn(2, `,"storage":"memory"`),
		"single": restoredOn(1, `,"num_replicas":1`),
	})
}
