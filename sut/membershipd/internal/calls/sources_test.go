package calls_test

import (
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

// The duplicates need a race of milliseconds. So this test shows that the delay ends, with one that never would.
func TestALeaderStartsItsSourcesAtOnce(t *testing.T) {
	const name = "copy"
	c := newCluster(t, true)
	c.create("origin", "")
	c.create(name, `,"sources":[{"name":"origin"}]`)
	c.publish("origin", "ab")
	c.holds(name, 2, 2)
	c.check(c.api("STREAM.LEADER.STEPDOWN."+name, ""))
	c.publish("origin", "c")
	c.holds(name, 3, 3)

	var leader int
	c.until("the copy has a leader", func() bool {
		leader = slices.IndexFunc(c.servers, func(srv *server.Server) bool {
			return srv.JetStreamIsStreamLeader("BUS", name)
		})
		return leader >= 0
	})
	m, _ := unexported.MachineOf(c.servers[leader], "BUS", name)
	js, _ := reflect.TypeFor[server.Account]().FieldByName("js")
	streams, _ := js.Type.Elem().FieldByName("streams")
	fields := reflect.NewAt(streams.Type.Elem().Elem(), reflect.ValueOf(m).Field(0).UnsafePointer()).Elem()
	lock, err := unexported.Field[sync.RWMutex](fields, "mu")
	c.check(err)
	delay, err := unexported.Field[*time.Timer](fields, "sourcesConsumerSetup")
	c.check(err)
	var ended atomic.Bool
	lock.Lock()
	*delay = time.AfterFunc(time.Hour, func() { ended.Store(true) })
	lock.Unlock()
	c.servers[leader].Noticef("JetStream cluster new stream leader for '%s > %s'", "BUS", name)
	c.until("the delay ends", ended.Load)
}
