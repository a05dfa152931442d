//go:build long

package export

import (
	"strings"
	"testing"
)

const want = `c.form()
c.publish("ORDERS", "orders.>", 3, 1, 11, 256) // replicas, clients, messages a second each, bytes
// by hand: clients: pull consumer of ORDERS
c.publish("ORDERS", "orders.>", 3, 1, 11, 256) // replicas, clients, messages a second each, bytes
time.Sleep(3250 * time.Millisecond) // under load
stopped := c.follower("ORDERS")
c.kill(stopped)
c.flipBit(stopped, "jetstream/*/streams/ORDERS/msgs/1.blk", 2796202, 0x01)
c.revive(stopped)
c.start(stopped)
// by hand: isolate (here n3)
c.kill(c.nodes...)
c.start("n2")
time.Sleep(1500 * time.Millisecond) // between two starts
c.start("n1")
c.healthy()
c.lead("ORDERS", stopped)`

func TestReproduction(t *testing.T) {
	r, err := New(run())
	if err != nil {
		t.Fatal(err)
	}
	if r.Code != want {
		t.Errorf("code:\n%s", r.Code)
	}
	if len(r.Missing) != 3 || !strings.Contains(r.Missing[0], "your configuration") {
		t.Errorf("missing: %q", r.Missing)
	}
	compile(t, r, map[string]string{"README.md": "pull consumer", "n3.conf": "sync_interval: always",
		"reproduce_test.go": "// a node is damaged\n"})
}
