package monitor

import (
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file cleans up after a nats-server bug that leaves a refused consumer assigned to its nodes. It runs as part of
// the Census, the periodic check of this node's replicas. An asset is a stream or consumer that the meta leader has
// assigned to some nodes, with the error, if any, from creating it.

// withdrawRefused asks the meta leader to remove the assignments of new consumers that a work queue stream has
// refused. It repeats the request on every census until the assignment is gone.
//
// In nats-server 2.15, the meta leader assigns a filtered consumer even if the work queue has an unfiltered one. The
// replicas refuse to create it and the client gets their error, but the assignment remains. The assigned nodes then
// never become healthy. At their next start they do create the consumer, and it can displace the unfiltered one.
//
// Only a recently created consumer is withdrawn. An older one may have run on other nodes, and have acks to lose.
func (c *Census) withdrawRefused(js source, assets []seam.Asset, now time.Time) {
	withdrawnBefore := c.refused
	c.refused = map[replicaKey]bool{}
	for _, asset := range assets {
		if !wasRefused(asset) || !slices.Contains(asset.Peers, c.self) || js.Replica(asset).Exists {
			continue
		}
		if len(asset.Peers) > 1 && server.IsNatsErr(asset.Err, server.JSClusterNotAssignedErr) {
			continue // leave it to the other replicas, which know the real error
		}
		// Once begun, a withdrawal is repeated even if the assignment is no longer new.
		if !withdrawnBefore[keyOf(asset)] {
			// Created comes from the meta leader's clock, so it may lie in the future.
			if now.Sub(asset.Created).Abs() >= startGrace || !hasUnfilteredSibling(asset, assets) {
				continue
			}
			c.log.Info("the assignment of a refused consumer is withdrawn", "stream", asset.Account+"/"+asset.Stream,
				"consumer", asset.ConsumerName)
		}
		c.refused[keyOf(asset)] = true
		js.Withdraw(asset)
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
			!c.Direct && !c.Sourcing // the server's stream.partitionUnique ignores the consumers of mirrors and sources
	})
}
