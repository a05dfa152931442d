package users

import (
	"errors"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// client is a connection whose rights can be set.
type client struct {
	server  server.ClientAuthentication
	through *firewall.Conn // nil for a client in this process, and for a leaf node
	leaf    bool           // the server of another site: its rights never change
	until   time.Time      // when its token expires; zero for a key
	binding access.Binding // the account of its token
	streams firewall.Streams
	router  firewall.Router
}

// login gives the rights to a client that is logging in.
func (c client) login(publicKey string, account *server.Account, g grant) error {
	c.permit(g.rules)
	c.server.RegisterUser(&server.User{Username: publicKey, Account: account, Permissions: g.permissions,
		ConnectionDeadline: c.until})
	if c.leaf || g.limits == (access.Limits{}) {
		return nil
	}
	return setLimits(c.server, g.limits)
}

// change replaces the rights of a client that has logged in. It ends subscriptions that the client
// may not have any more, and tells the client so.
func (c client) change(g grant) error {
	c.permit(g.rules)
	return errors.Join(seam.SetPermissions(c.server, g.permissions), setLimits(c.server, g.limits))
}

func (c client) permit(r firewall.Rules) {
	if c.through != nil {
		r.Everything = r.Everything || mutant.Planted == mutant.RepliesUnchecked
		r.Streams, r.Router = c.streams, c.router
		c.through.Permit(r)
	}
}

func setLimits(c server.ClientAuthentication, l access.Limits) error {
	return seam.LimitClient(c, int32(l.Subscriptions), int32(l.Payload), l.Pending)
}
