package workload

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/faults"
)

// connectRestricted connects a user with the given permissions to a new server. The context ends when the server
// reports the first permission violation.
func connectRestricted(t *testing.T, permissions *server.Permissions) (context.Context, *nats.Conn) {
	t.Helper()
	s, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoAuthUser: "u",
		Users: []*server.User{{Username: "u", Permissions: permissions}}})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(s.Shutdown)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	nc, err := nats.Connect("", nats.InProcessServer(s), nats.Timeout(time.Minute),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) { cancel() }))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return ctx, nc
}

func TestPermissionViolationExplainsOnlyItsOwnRequest(t *testing.T) {
	t.Parallel()
	deny := func(subject string) *server.SubjectPermission {
		return &server.SubjectPermission{Deny: []string{subject}}
	}
	for name, c := range map[string]struct {
		permissions server.Permissions
		allDenied   bool
	}{
		"one subject": {server.Permissions{Publish: deny("a.b")}, false},
		"the inbox":   {server.Permissions{Subscribe: deny("_INBOX.>")}, true},
	} {
		ctx, nc := connectRestricted(t, &c.permissions)
		admin, o := adminConn{nc}, &observer{c: &Client{nc: nc}}
		// Only the first request reaches the server. The others fail like a timeout, because ctx has ended.
		for _, subject := range []string{"a.b", "a"} {
			want := subject == "a.b" || c.allDenied
			if _, err := admin.Request(ctx, subject, nil); errors.Is(err, faults.ErrRefused) != want {
				t.Errorf("%s denied: the operator's request to %s gives %v", name, subject, err)
			}
			if err := o.sendProbe(ctx, subject); errors.Is(err, nats.ErrPermissionViolation) != want {
				t.Errorf("%s denied: the probe of %s gives %v", name, subject, err)
			}
		}
	}
}
