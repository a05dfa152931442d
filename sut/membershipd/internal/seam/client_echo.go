package seam

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

var (
	matchedPlain  = find[server.SublistResult, []*subscription]("psubs")
	matchedQueues = find[server.SublistResult, [][]*subscription]("qsubs")
	subClient     = find[subscription, *client]("client")
)

// OthersSubscribe reports whether anybody but c subscribes to a subject in the account. Only those subscribers get the
// messages of a client that has turned echo off.
func OthersSubscribe(account *server.Account, c server.ClientAuthentication, subject string) bool {
	self := pointerIn[client](c)
	hasOther := func(subs []*subscription) bool {
		return slices.ContainsFunc(subs, func(s *subscription) bool { return *subClient.of(s) != self })
	}
	matched := Subscriptions(account).Match(subject)
	return hasOther(*matchedPlain.of(matched)) || slices.ContainsFunc(*matchedQueues.of(matched), hasOther)
}
