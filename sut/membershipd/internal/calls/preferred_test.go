package calls_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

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
		js, err := unexported.OpenAssigner(srv)
		c.check(err)
		c.until(srv.Name()+" has the assignment", func() (has bool) {
			js.With("BUS", name, func(a unexported.Assignment) { has, preferred = true, a.Preferred })
			return has
		})
		return preferred
	}
	meta := unexported.MetaNode(late)
	c.check(meta.PauseApply())
	var name string
	for n := 0; name == "" || preferredOn(other, name) != late.NodeName(); n++ { // the meta leader draws it
		name = fmt.Sprint("late", n)
		c.check(c.js.Conn().PublishRequest("$JS.API.STREAM.CREATE."+name, "nobody", []byte(settings(name, ""))))
	}
	term := meta.Term()
	c.check(unexported.MetaNode(leader).StepDown(other.NodeName()))
	c.until("the late node hears from the next leader", func() bool { return meta.Term() > term && !meta.Leaderless() })
	meta.ResumeApply()
	if preferredOn(late, name) != "" {
		t.Error("the late node takes itself for the first leader")
	}
	c.publish(name, "a")
	c.holds(name, 1, 1)
}
