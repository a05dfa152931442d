package monitor

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// withdrawRefused asks the meta leader to remove the assignments of new consumers that a work queue stream has
// refused. It repeats the request on every census until the assignment is gone.
//
// In nats-server 2.15, the meta leader assigns a filtered consumer even if the work queue has an unfiltered one. The
// replicas refuse to create it and the client gets their error, but the assignment remains. The assigned nodes then
// never become healthy. At their next start they do create the consumer, and it can displace the unfiltered one.
//
// Only a recently created consumer is withdrawn. An older one may have run on other nodes, and have acks to lose.
//
// The meta leader of nats-server 2.15 assigns a filtered consumer beside an unfiltered one. The replicas
// refuse it, and the client gets that error, but the assignment stays. Its nodes are then never healthy. At
// their next start it comes to life, and can displace the unfiltered consumer.
//
// Only a new consumer is withdrawn. An older one may have run on other nodes, and have acks to lose.
func (c *Census) withdrawRefused(js source, assets []seam.Asset, now time.Time) {
	known := c.refused
	c.refused = map[replicaKey]bool{}
	for _, a := range assets {
		if !wasRefused(a) || !slices.Contains(a.Peers, c.self) || js.Replica(a).Exists {
			continue
		}
		if len(a.Peers) > 1 && server.IsNatsErr(a.Err, server.JSClusterNotAssignedErr) {
			continue // leave it to the other replicas, which know the real error
		}
		if !known[keyOf(a)] {
			if now.Sub(a.Created).Abs() >= startGrace || !hasUnfilteredSibling(a, assets) {
				continue
			}
			c.log.Info("the assignment of a refused consumer is withdrawn", "stream", a.Account+"/"+a.Stream,
				"consumer", a.ConsumerName)
		}
		c.refused[keyOf(a)] = true
		js.Withdraw(a)
	}
}

// wasRefused reports whether a consumer's creation may have failed because work queue consumers must not overlap. "Not
// assigned" counts too, because the meta leader replaces any error with it.
func wasRefused(a seam.Asset) bool {
	return a.Consumer != nil &&
		server.IsNatsErr(a.Err, server.JSConsumerWQConsumerNotUniqueErr, server.JSClusterNotAssignedErr)
}

// hasUnfilteredSibling reports whether another, unfiltered consumer is assigned to the same stream, so that every
// replica has the same reason to refuse a. A refusal by one replica is not enough, because that replica may still be
// running a consumer that was deleted.
func hasUnfilteredSibling(a seam.Asset, assets []seam.Asset) bool {
	return slices.ContainsFunc(assets, func(other seam.Asset) bool {
		c := other.Consumer
		return c != nil && other.Account == a.Account && other.Stream == a.Stream &&
			other.ConsumerName != a.ConsumerName && c.FilterSubject == "" && len(c.FilterSubjects) == 0 &&
			!c.Direct && !c.Sourcing
	})
}
