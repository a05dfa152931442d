package calls_test

import (
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
)

// The duplicates need a race of milliseconds. So this test shows that the delay ends, with one that never would.
//
//workaround:unit source-twice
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
	m, _ := seam.FindStream(c.servers[leader], "BUS", name)
	js, _ := reflect.TypeFor[server.Account]().FieldByName("js")
	streams, _ := js.Type.Elem().FieldByName("streams")
	fields := reflect.NewAt(streams.Type.Elem().Elem(), reflect.ValueOf(m).Field(0).UnsafePointer()).Elem()
	lock, err := seamtest.Field[sync.RWMutex](fields, "mu")
	c.check(err)
	delay, err := seamtest.Field[*time.Timer](fields, "sourcesConsumerSetup")
	c.check(err)
	var ended atomic.Bool
	lock.Lock()
	*delay = time.AfterFunc(time.Hour, func() { ended.Store(true) })
	lock.Unlock()
	c.servers[leader].Noticef("JetStream cluster new stream leader for '%s > %s'", "BUS", name)
	c.until("the delay ends", ended.Load)
}

// The origin's messages are older than the copy's last one when the source first reaches it, as after an outage.
//
//workaround:test source-skip
func TestASourceWithoutMessagesSkipsNone(t *testing.T) {
	copies := func(want uint64, more string, start func() string) func(*cluster, string) {
		return func(c *cluster, name string) {
			origin := name + "-origin"
			c.create(origin, "")
			c.publish(origin, "a")
			source := `,"sources":[{"name":"` + origin + `"` + start() + `}]`
			c.publish(origin, "bc")
			c.create(name, more)
			c.publish(name, "x")
			c.check(c.api("STREAM.PURGE."+name, ""))
			c.check(c.edit(name, more+source))
			c.holds(name, want, 1+want)
		}
	}
	first := func() string { return "" }
	newCluster(t, true).all(map[string]func(*cluster, string){
		"queue":    copies(3, `,"retention":"workqueue"`, first),
		"single":   copies(3, `,"num_replicas":1,"storage":"memory"`, first),
		"sequence": copies(1, "", func() string { return `,"opt_start_seq":3` }),
		"time":     copies(2, "", func() string { return `,"opt_start_time":"` + time.Now().Format(time.RFC3339Nano) + `"` }),
	})
}
