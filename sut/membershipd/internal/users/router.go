package users

import (
	"context"
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const startWait, startPoll = time.Second, 10 * time.Millisecond // see router.publish

// router implements [firewall.Router] for one client of the users' account.
type router struct {
	srv     *server.Server
	account *server.Account
	client  server.ClientAuthentication
	options *server.ClientOpts // the server's own copy
	catalog *catalog           // has the node's connection to the account
}

// routerFor returns a client's router, or nil if the client does not retry asynchronous publishes as nats.go does.
func (a *Authenticator) routerFor(c client, account *server.Account) firewall.Router {
	if c.through == nil || a.catalog == nil || account.Name != streams.AccountBus {
		return nil
	}
	options := c.server.GetOpts()
	if options.Lang != nats.LangString || !options.NoResponders {
		return nil
	}
	return &router{srv: a.srv, account: account, client: c.server, options: options, catalog: a.catalog}
}

// HasInterest implements firewall.Router.
func (r *router) HasInterest(subject string) bool {
	if !r.options.Echo {
		return seam.OthersSubscribe(r.account, r.client, subject)
	}
	return r.account.SubscriptionInterest(subject)
}

// StreamOf implements firewall.Router.
func (r *router) StreamOf(subject string) (name string, subjects []string) {
	return seam.StreamCapturing(r.srv, r.account.Name, subject)
}

// MuteNoResponders implements firewall.Router. It needs no lock, because the server reads the option only in the
// goroutine that reads the connection.
func (r *router) MuteNoResponders(muted bool) { r.options.NoResponders = !muted }

// NoResponders implements firewall.Router. nats.go cannot send a status line, but it stores a received status in the
// header Status, and so treats that header alike.
func (r *router) NoResponders(reply string) error {
	return r.publish(&nats.Msg{Subject: reply, Header: nats.Header{"Status": {"503"}}})
}

// Refuse implements firewall.Router.
func (r *router) Refuse(reply string, why *server.ApiError) error {
	body, err := json.Marshal(server.JSPubAckResponse{Error: why})
	if err != nil {
		return err
	}
	return r.publish(&nats.Msg{Subject: reply, Data: body})
}

// publish sends an answer through the node's own connection. A starting node accepts clients a moment before it has
// that connection, so publish waits for it.
func (r *router) publish(m *nats.Msg) error {
	js, err := r.catalog.client()
	if err != nil {
		ctx, cancel := context.WithTimeout(context.Background(), startWait)
		defer cancel()
		await.Until(ctx, startPoll, func() bool {
			js, err = r.catalog.client()
			return err == nil
		})
	}
	if err != nil {
		return err
	}
	return js.NC.PublishMsg(m)
}
