package compare

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// This file keeps a round's survey from waiting for a node that has just gone down. A frozen or cut-off node keeps its
// routes for seconds, so a request to it gets no "no responders" status, and would wait for responseTimeout.
//
// That wait would be an outage. If the silent node led the meta group and a stream, both other replicas may begin a
// probation just before they elect new leaders. None of the stream's consumers can then lead until the two replicas
// have been compared.
//
// The survey gives up on such a node only once another peer has responded. The round then goes on exactly as if it had
// begun a moment later and skipped the node. Giving up never makes a round fail, because a failed check can end a
// probation without a comparison, and restarts a resync.

const downCheckInterval = 100 * time.Millisecond

// impatientAsk returns a variant of [Comparer.ask] for the parallel requests of one survey.
func (c *Comparer) impatientAsk() func(context.Context, string, request) (response, error) {
	var peerResponded atomic.Bool
	return func(ctx context.Context, node string, req request) (response, error) {
		if node == c.self {
			return c.ask(ctx, node, req)
		}
		ctx, giveUp := context.WithCancel(ctx)
		defer giveUp()
		go func() {
			for await.Sleep(ctx, downCheckInterval) {
				if peerResponded.Load() && c.hasGoneDown(node) {
					giveUp()
				}
			}
		}()
		resp, err := c.ask(ctx, node, req)
		if err == nil {
			peerResponded.Store(true)
			c.seenUp.Store(node, true)
		}
		return resp, err
	}
}

// hasGoneDown reports whether the node with this peer ID is known to be down. Right after this node's start, it knows
// nothing about a node that has not responded yet.
func (c *Comparer) hasGoneDown(node string) bool {
	_, wasUp := c.seenUp.Load(node)
	return !c.PeersUp()[c.js.NodeName(node)] && (wasUp || time.Since(c.createdAt) > responseTimeout)
}
