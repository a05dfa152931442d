package users

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file tells an application that it cannot bind to the suspended push consumer of a user who is gone.
//
// To bind, a client library reads the consumer's info, and subscribes to the deliver subject. It ignores the pause, so
// the application would wait for ever. Resuming the consumer is no remedy: it delivers to the former user's inbox, or
// to a subject that only the former user has vouched for. The request for the info is the only step of a bind that can
// fail with an explanation. It therefore fails for the users who could consume from the consumer. Administrators and
// monitors still get the info, and lists of consumers include it.

// refuseBindingToAbandoned handles a request for a consumer's info.
func (g *consumerGuard) refuseBindingToAbandoned(c *seam.Call) {
	stream, name, _ := strings.Cut(c.Subject[strings.Index(server.JSApiConsumerInfo, "*"):], ".")
	switch {
	case !g.bindsToAbandoned(c, stream, name):
		c.Proceed()
	case c.Decides(): // the other nodes drop the request
		c.Refuse(forbiddenError("consumer " + name + " is paused because it delivers for a user who is deleted, " +
			"disabled or expired; to take it over, update it with a deliver subject of your own instead of binding to it"))
	}
}

func (g *consumerGuard) bindsToAbandoned(c *seam.Call, stream, name string) bool {
	cache := g.identities.users
	if !cache.enforce || c.Account.Name != streams.AccountBus {
		return false
	}
	r := consumerRequest{stream: stream, name: name, existing: c.Consumer(stream, name)}
	if r.existing == nil || !isSuspension(r.existing.PauseUntil) || !cache.index.Abandoned(r.consumer()) {
		return false
	}
	if _, trusted := g.sender(c.User()); trusted {
		return false
	}
	login, err := cache.index.Login(c.User())
	return err == nil && login.Permissions.MayPublish(fmt.Sprintf(server.JSApiRequestNextT, stream, name))
}
