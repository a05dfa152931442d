package api

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// The test plays a slow leader, which answers only once all requests have asked. The bucket grows meanwhile, and
// that must not make them ask again.
func TestRefusalsAskTheLeaderAtTheSameTimeAndOnce(t *testing.T) {
	const requests = 12
	c := newCluster(t, 0)
	other, a := c.node("n1"), c.node("n2")
	c.add(other, "taken", access.RoleMember)
	a.js = startServer(t, &server.Options{NoSystemAccount: true})
	questions := make(chan *nats.Msg, requests)
	if _, err := a.js.NC.ChanSubscribe(server.JSApiStreamInfo, questions); err != nil {
		t.Fatal(err)
	}

	answers := make(chan error, requests)
	for range requests {
		body := fmt.Appendf(nil, `{"name":"taken","role":"member","nkey":%q}`, userKey(t))
		go func() {
			_, err := a.userAdd(t.Context(), self, body)
			answers <- err
		}()
	}
	untilTrue(t, "all requests ask the leader", func() bool { return len(questions) == requests })

	grown := c.change(other.userAdd, control.UserAddRequest{Name: "later", Key: userKey(t), Role: access.RoleMember})
	for range requests {
		if err := (<-questions).Respond(fmt.Appendf(nil, `{"state":{"last_seq":%d}}`, grown.Revision)); err != nil {
			t.Fatal(err)
		}
	}
	for range requests {
		select {
		case err := <-answers:
			wantControl(t, err, control.Conflict)
		case <-questions:
			t.Fatal("a request asks the leader again")
		}
	}
}

// A refusal that was based on an outdated index becomes a write, which needs its turn again.
func TestAnOutdatedRefusalIsDecidedAgain(t *testing.T) {
	c := newCluster(t, 0)
	other, a := c.node("n1"), c.node("n2")
	var refused, inTurn bool
	got, err := a.commit(t.Context(), self, "roles.put", access.Roles, func(caller) (plan, error) {
		if !refused {
			refused = true
			c.change(other.rolePut, control.RolePutRequest{Role: access.Role{Name: "reader", Subscribe: []string{"a.>"}}})
			return plan{}, control.Errorf(control.Conflict, "outdated")
		}
		inTurn = len(a.writing[access.Roles]) == 1
		return plan{key: "clerk", record: access.Role{Schema: access.Schema, Name: "clerk"}}, nil
	})
	if err != nil || !got.Changed || !inTurn {
		t.Errorf("got %+v and %v; decided in its turn: %t", got, err, inTurn)
	}
	if len(a.writing[access.Roles]) != 0 {
		t.Error("the bucket stays locked")
	}
}
