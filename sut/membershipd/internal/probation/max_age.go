package probation

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file keeps a replica that returns to a cluster without a meta leader from expiring messages by an outdated
// max_age.
//
// A stream can have a quorum while the meta group has none, as when three of five nodes are down. The replica cannot
// get the current configuration then, and keeping it on probation would stop the stream. So it serves, and only its
// expiry is deferred. The deferral ends when the node has the current configuration, or when a quorum of the stream's
// replicas knows of no longer max_age. The second rule matters because a full stream with "discard: new" accepts
// publishes only while it expires messages.

const confirmInterval = 250 * time.Millisecond

// A ConfirmFunc reports whether a quorum of a stream's Raft group knows of no longer max_age than the local replica.
type ConfirmFunc func(ctx context.Context, group string) bool

// SetConfirmFunc sets the function that asks a replica's peers.
func (mgr *Manager) SetConfirmFunc(confirm ConfirmFunc) { mgr.confirmMaxAge.Store(&confirm) }

// A deferral suspends one replica's expiry, independently of the replica's probations.
type deferral struct {
	local     seam.Machine
	expiry    *seam.Expiry
	askedAt   time.Time
	asking    atomic.Bool
	confirmed atomic.Bool
}

// hasEditableMaxAge is false for the daemon's own streams, whose limits never change.
func (r *replica) hasEditableMaxAge() bool {
	return r.asset.Account != streams.AccountControl && r.local.Config().MaxAge > 0
}

// ReleaseResumesExpiry reports whether the end of a replica's probation lets it expire messages by a max_age that a
// client may have changed.
func (mgr *Manager) ReleaseResumesExpiry(m seam.Machine) bool {
	r := mgr.find(m)
	return r != nil && r.hasEditableMaxAge() && !r.defersExpiry.Load()
}

// deferExpiry begins a deferral, once per probation. A node that compares no replicas has no ConfirmFunc.
func (mgr *Manager) deferExpiry(r *replica) {
	if mgr.confirmMaxAge.Load() == nil || !r.hasEditableMaxAge() || r.defersExpiry.Swap(true) {
		return
	}
	d := &deferral{local: r.local, expiry: r.local.Expiry()}
	d.expiry.Suspend()
	mgr.deferrals = append(mgr.deferrals, d)
}

// reviewDeferrals ends the deferrals that have their evidence, and asks the peers of the others.
func (mgr *Manager) reviewDeferrals(ctx context.Context, tasks *sync.WaitGroup, configCurrent bool) {
	mgr.deferrals = slices.DeleteFunc(mgr.deferrals, func(d *deferral) bool {
		if configCurrent || d.confirmed.Load() {
			tasks.Go(d.expiry.Resume)
			return true
		}
		if node := d.local.Group(); node != nil && time.Since(d.askedAt) > confirmInterval && !d.asking.Swap(true) {
			d.askedAt = time.Now()
			tasks.Go(func() {
				defer d.asking.Store(false)
				d.confirmed.Store((*mgr.confirmMaxAge.Load())(ctx, node.Group()))
			})
		}
		return false
	})
}
