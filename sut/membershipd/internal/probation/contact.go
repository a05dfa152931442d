package probation

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file puts stream replicas on probation if their running node may have missed a configuration update.
//
// A node has lost contact if it has not heard the meta leader for contactTimeout, or if it was frozen for that long,
// which shows as a gap between two contact checks. After a freeze all timers fire at once, so a stream could expire
// messages by an outdated max_age before the periodic check runs. Each expiry timer therefore runs the check first.
//
// On probation, a replica's consumers do not campaign until the replica has caught up and has been compared with
// its peers. A suspended replica also serves no reads and expires no messages.

// contact is the state of the contact check. mu guards all fields.
type contact struct {
	mu            sync.Mutex
	checkedAt     time.Time
	leaderHeardAt time.Time // when the node last heard the meta leader

	// standIns are placeholder consumers. They keep an interest stream from removing messages that are needed by a
	// consumer which this node has not heard of (standins.go).
	standIns standIns
}

// watchContact runs the periodic contact check until ctx is done.
func (mgr *Manager) watchContact(ctx context.Context) {
	timers := map[seam.Machine]*seam.Expiry{}
	for n := 0; tick.Wait(ctx, contactCheckInterval); n++ {
		mgr.endStandIns()
		mgr.checkContact()
		if n%2 == 0 { // once a second
			timers = mgr.hookExpiryTimers(ctx, timers)
		}
	}
}

// hookExpiryTimers makes the expiry timer of each stream with a max_age call checkContact first. It must be
// repeated, because an empty store drops its timer. known is the result of the previous call.
func (mgr *Manager) hookExpiryTimers(ctx context.Context,
	known map[seam.Machine]*seam.Expiry) map[seam.Machine]*seam.Expiry {
	timers := map[seam.Machine]*seam.Expiry{}
	for localReplica, maxAge := range mgr.replicatedAppStreams {
		if maxAge == 0 {
			continue
		}
		timer := known[localReplica]
		if timer == nil {
			timer = localReplica.Expiry()
		}
		timers[localReplica] = timer
		timer.Before(func() {
			if ctx.Err() == nil {
				mgr.checkContact()
			}
		})
	}
	return timers
}

// checkContact begins probations if the node has lost contact. Unless the node was frozen, it spares the streams
// that are still in contact with their own group.
func (mgr *Manager) checkContact() {
	mgr.contact.mu.Lock()
	defer mgr.contact.mu.Unlock()
	gap := time.Since(mgr.contact.checkedAt)
	// Many expiry timers can call this at once. One recent check is enough.
	if gap < contactCheckInterval/2 {
		return
	}
	frozen := !mgr.contact.checkedAt.IsZero() && gap > contactTimeout
	defer func() { mgr.contact.checkedAt = time.Now() }()
	if !mgr.metaLeaderSilent() && !frozen {
		return
	}
	for localReplica := range mgr.replicatedAppStreams {
		// Add no stand-ins until the node has first caught up with the meta group. Until then the stream waits for its
		// configuration anyway, and its consumers may not be running yet.
		if mgr.startupSynced.Load() {
			mgr.contact.standIns.add(localReplica, frozen)
		}
		if frozen || !mgr.inContactWithGroup(localReplica.Group()) {
			mgr.holdAfterLostContact(localReplica)
		}
	}
}

// OnMisorderedUpdate begins or restarts the probation of a replica that gets new limits at a different point in its log
// than its peers. For example, a lagging replica can get a lower limit before an earlier purge, and evict too much.
//
// The consumers that the replica leads step down. They would skip the messages that only this replica evicts, and a
// work queue would then remove those messages everywhere.
func (mgr *Manager) OnMisorderedUpdate(account string, localReplica seam.Machine) {
	if !mgr.Workarounds.On(workaround.Probation) || account != streams.AccountBus || localReplica.Group() == nil {
		return
	}
	r, _ := mgr.beginProbation(account, localReplica)
	// If the probation is already ending, wait and begin a new one.
	for !r.restartAfterMissedUpdate() {
		<-r.done
		r, _ = mgr.beginProbation(account, localReplica)
	}
	for _, consumer := range r.stream.Consumers() {
		if r.keepFromLeading(consumer) {
			mgr.Leadership.StepDown(consumer.Node, leadership.MissedConfigUpdate)
		}
	}
	r.suspend()
}

// holdAfterLostContact puts a replica on probation. It may be called again during the probation, and then suspends a
// replica that has been given a max_age since.
func (mgr *Manager) holdAfterLostContact(localReplica seam.Machine) {
	r, began := mgr.beginProbation(streams.AccountBus, localReplica)
	// Only max_age removes messages while no log entries arrive. Other streams may go on serving stale reads.
	if localReplica.Config().MaxAge > 0 {
		r.suspend()
	}
	if began {
		for _, consumer := range r.stream.Consumers() {
			r.keepFromLeading(consumer)
		}
	}
}

// metaLeaderSilent reports whether the node has not heard a meta leader for contactTimeout, so a quick election does
// not count. The caller must hold mgr.contact.mu.
func (mgr *Manager) metaLeaderSilent() bool {
	meta := seam.MetaNode(mgr.Server)
	if meta == nil {
		return false
	}
	if s, known := mgr.raft.Status(meta); !known || meta.Leader() { // both count as contact
		mgr.contact.leaderHeardAt = time.Now()
	} else if s.LeaderHeardAt.After(mgr.contact.leaderHeardAt) {
		mgr.contact.leaderHeardAt = s.LeaderHeardAt
	}
	return time.Since(mgr.contact.leaderHeardAt) > contactTimeout
}

// inContactWithGroup reports whether a stream leads with a quorum, or has recently heard its leader. It is also true
// if the stream has no Raft node, or the node's status is unavailable.
func (mgr *Manager) inContactWithGroup(node server.RaftNode) bool {
	if node == nil {
		return true
	}
	s, known := mgr.raft.Status(node)
	if !known {
		return true
	}
	if node.Leader() && node.Quorum() {
		return true
	}
	return s.State == server.Follower && time.Since(s.LeaderHeardAt) < contactTimeout
}

// replicatedAppStreams yields the replicated application streams, each with its max_age. That includes streams without
// limits, because a missed update may have set their first limit.
func (mgr *Manager) replicatedAppStreams(yield func(seam.Machine, time.Duration) bool) {
	account, err := mgr.Server.LookupAccount(streams.AccountBus) // the application's account
	if err != nil {
		return // the server is stopping
	}
	for _, m := range seam.StreamReplicas(account) {
		if cfg := m.Config(); cfg.Replicas > 1 && !yield(m, cfg.MaxAge) {
			return
		}
	}
}
