package monitor

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// withdrawRefused asks the meta leader to forget the consumers that a work queue has just refused. It asks
// at each look until they are gone.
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
			continue // the other replicas know the reason
		}
		if !known[keyOf(a)] {
			if now.Sub(a.Created).Abs() >= startGrace || !besideUnfiltered(a, assets) {
				continue
			}
			c.log.Info("the assignment of a refused consumer is withdrawn", "stream", a.Account+"/"+a.Stream,
				"consumer", a.ConsumerName)
		}
		c.refused[keyOf(a)] = true
		js.Withdraw(a)
	}
}

// wasRefused reports whether the creation of a consumer failed on a work queue's rule, or may have: the
// meta leader replaces any error by "not assigned".
func wasRefused(a seam.Asset) bool {
	return a.Consumer != nil &&
		server.IsNatsErr(a.Err, server.JSConsumerWQConsumerNotUniqueErr, server.JSClusterNotAssignedErr)
}

// besideUnfiltered reports whether all replicas have the same reason to refuse a consumer. One alone may
// still run a consumer that was deleted.
func besideUnfiltered(a seam.Asset, assets []seam.Asset) bool {
	return slices.ContainsFunc(assets, func(other seam.Asset) bool {
		c := other.Consumer
		return c != nil && other.Account == a.Account && other.Stream == a.Stream &&
			other.ConsumerName != a.ConsumerName && c.FilterSubject == "" && len(c.FilterSubjects) == 0 &&
			!c.Direct && !c.Sourcing
	})
}
