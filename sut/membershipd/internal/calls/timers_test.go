package calls_test

import (
	"fmt"
	"reflect"
	"runtime"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// overtake writes first, which starts a timer. When that fires, second gets ahead of the timer's message.
func (c *cluster) overtake(stream string, first, second nats.Header) {
	var once sync.Once
	done := make(chan struct{})
	for _, srv := range c.servers {
		m, ok := seam.FindStream(srv, "BUS", stream)
		if !ok || !srv.JetStreamIsStreamLeader("BUS", stream) {
			continue
		}
		handler, err := seamtest.Field[server.ProcessJetStreamMsgHandler](reflect.ValueOf(m.Store()).Elem(), "pmsgcb")
		c.check(err)
		own := reflect.ValueOf(*handler)
		proposed := func() bool {
			return m.Store().State().LastSeq > 1 || m.Node() != nil && !seam.ProposalsApplied(m.Node())
		}
		m.Store().RegisterProcessJetStreamMsg(reflect.MakeFunc(own.Type(), func(in []reflect.Value) []reflect.Value {
			once.Do(func() {
				defer close(done)
				err := c.js.Conn().PublishMsg(&nats.Msg{Subject: stream + ".a", Header: second})
				for err == nil && !proposed() && c.Context().Err() == nil {
					runtime.Gosched()
				}
				own.Call(in)
			})
			return nil
		}).Interface().(server.ProcessJetStreamMsgHandler))
	}
	c.write(stream+".a", first)
	c.until("the timer fires", func() bool {
		select {
		case <-done:
			return true
		default:
			return false
		}
	})
}

func (c *cluster) write(subject string, h nats.Header) {
	c.Helper()
	c.everyNodeKnows(subject)
	_, err := c.js.Conn().RequestMsg(&nats.Msg{Subject: subject, Header: h}, servertest.WaitTimeout)
	c.check(err)
}

//workaround:test timer-order
func TestTimersKeepLaterWrites(t *testing.T) {
	const expiring = `,"subject_delete_marker_ttl":60000000000,"max_msgs_per_subject":1`
	soon := nats.Header{server.JSMessageTTL: {"1s"}}
	at := func(stream, year string) nats.Header {
		return nats.Header{server.JSSchedulePattern: {"@at " + year + "-01-01T00:00:00Z"},
			server.JSScheduleTarget: {stream + ".b"}}
	}
	cases := map[string]func(*cluster, string){
		// Releases differ in whether one schedule's message ends another. A race must not change the result.
		"chained": func(c *cluster, name string) {
			fired := nats.Header{server.JSScheduler: {name + ".x"}, server.JSScheduleNext: {server.JSScheduleNextPurge}}
			c.create(name, schedules)
			c.overtake(name, at(name, "2000"), fired)
			c.publish(name, "z")
			if server.VERSION == "2.15.3" {
				c.holds(name, 2, 4)
			} else {
				c.holds(name, 3, 3)
			}
		},
		"transform": func(c *cluster, name string) {
			c.create(name, expiring+`,"subject_transform":{"src":"transform.>","dest":"transform.x.>"}`)
			c.write(name+".a", soon)
			c.holds(name, 0, 1)
		},
	}
	for i, store := range []string{``, `,"num_replicas":1`, `,"storage":"memory"`} {
		cases[fmt.Sprint("marker", i)] = func(c *cluster, name string) {
			c.create(name, expiring+store)
			c.overtake(name, soon, nil)
			c.publish(name, "z")
			c.holds(name, 2, 3)
		}
		cases[fmt.Sprint("schedule", i)] = func(c *cluster, name string) {
			c.create(name, schedules+store)
			c.overtake(name, at(name, "2000"), at(name, "2200"))
			c.publish(name, "z")
			c.holds(name, 2, 3)
		}
		cases[fmt.Sprint("undisturbed", i)] = func(c *cluster, name string) {
			c.create(name, schedules+expiring+store)
			c.write(name+".a", at(name, "2000"))
			c.write(name+".c", soon)
			c.holds(name, 2, 4)
		}
	}
	newCluster(t, true).all(cases)
}

func TestAFullStreamWithMarkersExpires(t *testing.T) {
	const full = `,"discard":"new","max_msgs":1,"max_age":1000000000,"subject_delete_marker_ttl":3600000000000`
	marked := func(replicas string) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, full+replicas)
			c.publish(name, "a")
			c.everywhere(name, "has had the marker", func(m seam.Machine) bool {
				state := m.Store().State()
				return state.FirstSeq >= 2 && state.LastSeq == 2
			})
		}
	}
	newCluster(t, true).all(map[string]func(*cluster, string){"three": marked(""), "one": marked(`,"num_replicas":1`)})
}
