package calls_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

//workaround:test preferred-leader
func TestALateNodeIsNotThePreferredLeader(t *testing.T) {
	c := newCluster(t, true)
	i := slices.IndexFunc(c.servers, func(srv *server.Server) bool { return !srv.JetStreamIsLeader() })
	late := c.servers[i]
	others := slices.Delete(slices.Clone(c.servers), i, i+1)
	if others[0].JetStreamIsLeader() {
		slices.Reverse(others)
	}
	other, leader := others[0], others[1]
	preferredOn := func(srv *server.Server, name string) (preferred string) {
		js := seam.AssignerOf(srv)
		c.until(srv.Name()+" has the assignment", func() (has bool) {
			js.WithAssignment("BUS", name, func(a seam.Assignment) { has, preferred = true, a.Preferred })
			return has
		})
		return preferred
	}
	meta := seam.MetaNode(late)
	c.check(meta.PauseApply())
	var name string
	for n := 0; name == "" || preferredOn(other, name) != late.NodeName(); n++ { // the meta leader draws it
		name = fmt.Sprint("late", n)
		c.check(c.js.Conn().PublishRequest("$JS.API.STREAM.CREATE."+name, "nobody", []byte(settings(name, ""))))
	}
	term := meta.Term()
	c.check(seam.MetaNode(leader).StepDown(other.NodeName()))
	c.until("the late node hears from the next leader", func() bool { return meta.Term() > term && !meta.Leaderless() })
	meta.ResumeApply()
	if preferredOn(late, name) != "" {
		t.Error("the late node takes itself for the first leader")
	}
	c.publish(name, "a")
	c.holds(name, 1, 1)
}

func TestAPreferredLeaderThatWaitsCountsNoEmptyVotes(t *testing.T) {
	const memory = `,"storage":"memory"`
	c := newCluster(t, true)
	alone := c.servers[slices.IndexFunc(c.servers, (*server.Server).JetStreamIsLeader)]
	others := slices.DeleteFunc(slices.Clone(c.servers), func(srv *server.Server) bool { return srv == alone })
	for _, srv := range others {
		c.check(seam.MetaNode(srv).PauseApply())
	}
	var name string
	var assigned seam.Assignment
	var node server.RaftNode
	for n := 0; assigned.Preferred != alone.NodeName(); n++ { // the meta leader draws it
		name = fmt.Sprint("alone", n)
		c.check(c.js.Conn().PublishRequest("$JS.API.STREAM.CREATE."+name, "nobody", []byte(settings(name, memory))))
		c.until("it campaigns or waits", func() bool {
			assigned, node = c.assignment(alone, name)
			return node != nil && (assigned.Preferred != alone.NodeName() || node.Term() > 0)
		})
	}
	c.until("it is no longer preferred", func() (ended bool) {
		c.locked(node, func(fields reflect.Value) { ended = !fields.FieldByName("maybeLeader").Bool() })
		return ended
	})
	for _, srv := range others {
		seam.MetaNode(srv).ResumeApply()
	}
	c.publish(name, "a")
	c.holds(name, 1, 1)
}
