package clock

import (
	"context"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// This file suspends expiry on a node whose clock may be ahead.
//
// If only a bare majority is up and its clocks disagree, nobody can tell which clock is right, and no node may leave.
// But late expiry can be made up for, and early expiry cannot be undone. So the node whose clock is ahead keeps its
// messages until another node agrees with that clock. The node whose clock is behind goes on expiring its own.

// doubt tracks whether this node's clock may be ahead. The zero value trusts the clock.
type doubt struct {
	mu       sync.Mutex
	disputed bool // the clock is ahead of another node's, and no node has agreed with it since
	jumps    int  // how often the clock has jumped ahead
	examined int  // how many of those jumps a later comparison has covered
	silences int  // comparisons without any answer since the last jump
}

// jumped records that the clock has jumped ahead.
func (d *doubt) jumped() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.jumps, d.silences = d.jumps+1, 0
}

// begin announces a comparison. Pass its answers to the returned function.
func (d *doubt) begin() (compared func([]offset)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	jumps := d.jumps
	return func(offsets []offset) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if same, _ := judge(offsets); same || aheadOfAny(offsets) {
			d.disputed = !same
		}
		// A node that hears nobody has no other clock, and must expire messages or fill its disk. Its replicas of
		// replicated streams stay suspended anyway, because they have lost contact (package probation).
		if d.silences++; len(offsets) > 0 || d.silences >= silenceLimit {
			d.examined = jumps
		}
	}
}

func (d *doubt) holds() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.disputed || d.examined != d.jumps
}

func aheadOfAny(offsets []offset) bool {
	return slices.ContainsFunc(offsets, func(o offset) bool { return o.by > Tolerance })
}

// HoldExpiry keeps the application's streams on this node from expiring messages while its clock may be ahead. It
// returns when ctx ends.
func (c *Monitor) HoldExpiry(ctx context.Context, srv *server.Server) {
	if mutant.Planted == mutant.ForgottenKept { // a deliberate bug, which would have no effect if nothing expired early
		return
	}
	for c.leaves(ctx) && ctx.Err() == nil {
		if c.doubt.holds() {
			c.holdExpiryWhileInDoubt(ctx, srv)
		}
		select {
		case <-ctx.Done():
		case <-c.doubted:
		}
	}
}

func (c *Monitor) holdExpiryWhileInDoubt(ctx context.Context, srv *server.Server) {
	c.log.Warn("this node's clock may be ahead: it expires no messages until another node agrees with it")
	held := map[seam.Machine]*seam.Expiry{}
	for c.doubt.holds() {
		// Repeat this for new streams, and for restores, at whose end the server resumes expiry. The server never sets
		// an expiry timer to less than 250 ms, so no timer fires between two rounds.
		if account, err := srv.LookupAccount(streams.AccountBus); err == nil {
			for _, replica := range seam.StreamReplicas(account) {
				if held[replica] == nil {
					held[replica] = replica.Expiry()
				}
				held[replica].Suspend()
			}
		}
		if !tick.Wait(ctx, jumpInterval) {
			return // a node that stops for its clock must not expire messages on its way out
		}
	}
	c.log.Info("this node expires messages again")
	for _, expiry := range held {
		expiry.Resume()
	}
}
