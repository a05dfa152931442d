package api

import (
	"errors"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// The API has no switch for its refusal. So a trial without the workaround gives the right to a bare server.
//
//workaround:test wildcard-allowed
func TestARightToOneTokenOpensNoMore(t *testing.T) {
	t.Parallel()
	if workaround.FromContext(t.Context()).On(workaround.WildcardAllowed) {
		_, err := new(Server).rolePut(t.Context(), self, []byte(`{"name":"app","subscribe":["a.*"]}`))
		wantControl(t, err, control.Invalid)
		return
	}
	srv := servertest.Start(t, &server.Options{DontListen: true, Users: []*server.User{{
		Username: "app", Permissions: &server.Permissions{Subscribe: &server.SubjectPermission{Allow: []string{"a.*"}}},
	}}})
	nc := servertest.Connect(t, srv, nats.UserInfo("app", ""))
	_, err := nc.SubscribeSync("a.>")
	if err := errors.Join(err, servertest.Flush(nc), nc.LastError()); !errors.Is(err, nats.ErrPermissionViolation) {
		t.Errorf("a subscription to a.> is not refused: %v", err)
	}
}
