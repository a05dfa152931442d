package probation

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/stall"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file implements the probation of one stream replica, from beginProbation through the polls in advance to
// release. A probation can be restarted, after which only comparisons that began later count.
//
// A replica on probation may be outdated, so it does not serve until it has the current stream configuration, has
// caught up with its leader, and has been compared with its peers. Until then, package leadership enforces
// restrictions (holds) on the replica and its consumers. A typical probation after a start sets these fields:
//
//	startedAt             the probation begins, and the replica is suspended
//	applying, mayApply    the node has the current configuration, so the replica may apply its log
//	caughtUpAt            the replica has caught up; the wait for a comparison runs from here
//	requestedAt           it asks for a comparison, repeatedly
//	latestResult          a comparison agrees
//	ending                Run decides to end the probation, which can then no longer be restarted
//	released, done        the holds are lifted
//
// Without a meta leader, the replica goes on with the configuration that it has after configTimeout. It still needs
// its comparison, which finds any message that an outdated configuration has removed. Its expiry then needs
// separate evidence (max_age.go).

// A Result is the outcome of comparing a replica with its peers. Agrees and Differs are verdicts.
type Result int32

// The results of a comparison.
const (
	Pending    Result = iota // no result yet, or the replica may lack messages; the probation goes on
	Unanswered               // no verdict, and no sign of a loss; the probation ends after unansweredTimeout
	Differs                  // another replica is better, or may be; the probation goes on
	Agrees                   // the probation ends
)

// overdueReason says why a replica is still on probation after overdueAfter.
const overdueReason = "may lack messages, and serves no reads until it has been compared with another replica; " +
	"start the stream's other nodes, or let them catch up"

// A replica is a stream replica on probation.
type replica struct {
	local        seam.Machine // nats-server's stream object
	asset        seam.Asset
	stream       seam.Member // has no Node, so holding it withholds reads but lets the stream lead
	owner        *leadership.Owner
	expiry       *seam.Expiry
	suspended    atomic.Bool   // it serves no reads and expires nothing
	mayApply     chan struct{} // closed when it may apply its log
	done         chan struct{} // closed when the probation has ended
	latestResult atomic.Int32  // a Result
	missedUpdate atomic.Bool   // see Manager.MissedUpdate
	overdue      atomic.Bool   // it has waited for longer than overdueAfter
	defersExpiry atomic.Bool   // its expiry no longer depends on the probation; see max_age.go
	firstVerdict sync.Once     // decrements Manager.awaitingVerdict

	// Only the Run goroutine uses these fields.
	applying      bool        // mayApply is closed
	expiryResumed bool        // expiry was resumed early, because the replica differs
	caughtUpAt    time.Time   // when it caught up; zero while it is behind
	requestedAt   time.Time   // when it last requested a comparison
	announcedTerm uint64      // see announceCommit
	stallClock    stall.Clock // runs from caughtUpAt

	mu        sync.Mutex
	startedAt time.Time // when the probation began or restarted; comparisons that began earlier do not count
	ending    bool      // Run has decided to release it
	released  bool      // release has lifted the holds, so no new hold may be added
	consumers []*heldConsumer
}

func (r *replica) result() Result { return Result(r.latestResult.Load()) }

// beginProbation returns the stream's probation, and whether this call began it.
func (mgr *Manager) beginProbation(account string, m seam.Machine) (r *replica, began bool) {
	if r := mgr.find(m); r != nil {
		return r, false
	}
	r = &replica{local: m, asset: seam.Asset{Account: account, Stream: m.Config().Name}, stream: m.Member(),
		expiry: m.Expiry(), startedAt: time.Now(), mayApply: make(chan struct{}), done: make(chan struct{}),
		owner: mgr.Leadership}
	mgr.mu.Lock()
	// Another goroutine may have begun one in the meantime.
	registered := cmp.Or(mgr.onProbation[m], r)
	mgr.onProbation[m] = registered
	mgr.mu.Unlock()
	if registered == r {
		mgr.awaitingVerdict.Add(1)
		mgr.Workarounds.Count(workaround.Probation)
	}
	mgr.wake.Send()
	return registered, registered == r
}

// restartAfterMissedUpdate discards any result other than Differs, so that the replica needs a new comparison. It
// returns false if it is too late, because the probation is already ending.
func (r *replica) restartAfterMissedUpdate() bool {
	r.missedUpdate.Store(true)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.startedAt = time.Now()
	if r.result() != Differs {
		r.latestResult.Store(int32(Pending))
	}
	return !r.ending
}

// endIf marks the probation as ending if over returns true and no restart has happened during that call. It returns
// true at most once. over runs without the lock.
func (r *replica) endIf(over func(since time.Time) bool) bool {
	r.mu.Lock()
	since, ending := r.startedAt, r.ending
	r.mu.Unlock()
	if ending || !over(since) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ending = r.startedAt.Equal(since)
	return r.ending
}

// suspend stops the replica's reads and expiry for the rest of the probation.
func (r *replica) suspend() {
	r.unlessReleased(func() {
		if r.ending {
			return
		}
		if !r.suspended.Swap(true) {
			r.expiry.Suspend()
			r.hold(r.stream)
		}
	})
}

// unlessReleased calls f with r.mu held, unless the replica has been released.
func (r *replica) unlessReleased(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.released {
		f()
	}
}

// hold restricts m for the probation: r.stream stops serving reads, and a consumer stops campaigning.
func (r *replica) hold(m seam.Member) {
	_ = r.owner.Hold(m, leadership.Probation) // fails only for reasons that pause the log
}

// advance moves a probation through the steps at the top of this file, and reports whether it is over. since is the
// probation's start or latest restart.
func (mgr *Manager) advance(r *replica, since time.Time, meta *metaView) bool {
	if !meta.running { // the server is still starting its streams
		return false
	}
	node := r.local.Group()
	if current, _ := seam.FindStream(mgr.Server, r.asset.Account, r.asset.Stream); current != r.local {
		return true // the stream was deleted or recreated
	}
	if node == nil {
		// With the current configuration, having no Raft group means that the stream is no longer replicated.
		return meta.configCurrent || time.Since(meta.leaderHeardAt) > configTimeout
	}
	// Renew the hold, because the consumers' pauses expire.
	if r.suspended.Load() {
		r.unlessReleased(func() { r.hold(r.stream) })
	}
	r.reviewConsumers()
	hearsLeader := mgr.hearsLeader(node)
	raftLog := mgr.js.Replica(r.asset) // the status of its Raft log
	if !r.applying && r.mayStartApplying(raftLog, meta) {
		r.applying = true
		close(r.mayApply)
	}
	announceCommit(raftLog, &r.announcedTerm)
	if node.Leaderless() || raftLog.InStreamCatchUp || !raftLog.CaughtUp() {
		r.caughtUpAt = time.Time{}
		return false
	}
	if !hearsLeader { // the leader is silent; wait, but keep caughtUpAt
		return false
	}
	if r.caughtUpAt.Before(since) { // it has just caught up, or the probation was restarted
		r.caughtUpAt = time.Now()
		r.stallClock = stall.Clock{}
		meta.lastCatchUpAt = time.Now()
	}
	stalled := mgr.stalledFor(r)
	// Without a meta leader, the configuration cannot be confirmed. Do not wait for one forever.
	withoutMetaLeader := time.Since(meta.leaderHeardAt)
	if mgr.startupSynced.Load() { // Run does not poll between probations, so leaderHeardAt may be far too old
		withoutMetaLeader = min(withoutMetaLeader, time.Since(r.caughtUpAt))
	}
	if !meta.configCurrent && withoutMetaLeader <= configTimeout {
		return false
	}
	if !meta.configCurrent {
		mgr.deferExpiry(r)
	}
	return mgr.mayServe(r, node.Group(), stalled)
}

// mayStartApplying reports whether the replica has what it needs to apply its log, or has waited too long for a meta
// leader.
func (r *replica) mayStartApplying(raftLog seam.ReplicaStatus, meta *metaView) bool {
	if meta.configCurrent && r.knowsNextWrite(raftLog, meta) {
		return true
	}
	return time.Since(meta.leaderHeardAt) > configTimeout
}

// stalledFor returns how long a replica that has caught up has been waiting without the node's comparisons making
// progress.
func (mgr *Manager) stalledFor(r *replica) time.Duration {
	return r.stallClock.Stalled(int(mgr.awaitingVerdict.Load()))
}

// knowsNextWrite reports whether the replica has received the writes that it missed, or need not wait for them. That
// matters only with per-message TTLs: a stored message counts against a limit only if it had not expired by the time of
// the next write.
//
// A leader that has such a write is heard within two heartbeats, so the wait ends then. A node that took part in
// electing the meta leader expects no such write.
func (r *replica) knowsNextWrite(raftLog seam.ReplicaStatus, meta *metaView) bool {
	// CatchUpIndex is where the leader's log ended when this node first heard from it or last caught up, or else 0.
	hasLeadersLog := raftLog.CatchUpIndex > 0 && raftLog.Commit >= raftLog.CatchUpIndex
	if hasLeadersLog || !r.local.Config().AllowMsgTTL {
		return true
	}
	expectsNoWrite := meta.votedSinceStart && raftLog.CatchUpIndex == 0
	return expectsNoWrite || time.Since(meta.configCurrentAt) > 2*seam.HeartbeatInterval
}

// mayServe reports whether a replica that has caught up may serve, which depends on its [Result].
// Otherwise it requests a comparison, at growing intervals.
func (mgr *Manager) mayServe(r *replica, group string, stalled time.Duration) bool {
	result := r.result()
	// Ask again after a quarter of the time waited so far, up to a limit.
	requestInterval := 2*minPollInterval + min(time.Since(r.caughtUpAt), unansweredTimeout)/4
	switch {
	case result == Agrees:
		return true
	case result == Differs:
		// The replica may wait a long time for the operator. Let it expire messages, or it could fill the disk.
		if r.suspended.Load() && !r.expiryResumed {
			r.expiryResumed = true
			r.expiry.Resume()
		}
		return false
	case result == Unanswered && stalled > unansweredTimeout:
		mgr.Log.Info("a replica without a sign of a loss serves, although not all others have answered",
			"account", r.asset.Account, "stream", r.asset.Stream)
		return true
	case stalled > overdueAfter && mgr.MayGiveUp:
		mgr.Log.Warn("a replica serves without a comparison, although it may lack messages", "account", r.asset.Account,
			"stream", r.asset.Stream)
		return true
	case stalled > overdueAfter && !r.overdue.Swap(true):
		mgr.Log.Error("a replica "+overdueReason, "account", r.asset.Account, "stream", r.asset.Stream)
	case r.requestedAt.Before(r.caughtUpAt) || time.Since(r.requestedAt) > requestInterval:
		r.requestedAt = time.Now()
		// The replica has no peer, or this node compares no replicas. There is nothing to wait for.
		if ask := mgr.requestComparison.Load(); ask == nil || !(*ask)(group) {
			r.latestResult.CompareAndSwap(int32(Pending), int32(Unanswered))
		}
	}
	return false
}

// release ends a probation. Expiry resumes first, so that a file store drops its overdue messages before it serves.
func (mgr *Manager) release(r *replica) {
	if r.suspended.Load() {
		r.expiry.Resume()
	}
	r.unlessReleased(func() {
		r.released = true
		for _, consumer := range r.consumers {
			r.owner.Release(consumer.Member, leadership.Probation)
			if mgr.CampaignOnRelease && consumer.Node.Leaderless() {
				_ = r.owner.Campaign(consumer.Node, leadership.ProbationOver) // on failure, its election timer does the job
			}
		}
		r.owner.Release(r.stream, leadership.Probation)
	})
	mgr.mu.Lock()
	delete(mgr.onProbation, r.local)
	mgr.mu.Unlock()
	close(r.done)
	mgr.OnRelease()
}

// SetCompareFunc sets the function that requests a comparison of a Raft group's local replica. ask returns false if
// there will be no comparison.
func (mgr *Manager) SetCompareFunc(ask func(group string) bool) {
	mgr.requestComparison.Store(&ask)
}

// ReportComparison reports the result of a comparison that began at the given time. It does nothing if the stream is
// not on probation.
func (mgr *Manager) ReportComparison(m seam.Machine, began time.Time, result Result) {
	if r := mgr.find(m); r != nil {
		mgr.applyResult(r, began, result)
	}
}

func (mgr *Manager) applyResult(r *replica, began time.Time, result Result) {
	r.recordResult(began, result)
	if result := r.result(); result == Agrees || result == Differs {
		r.firstVerdict.Do(func() { mgr.awaitingVerdict.Add(-1) })
	}
	mgr.wake.Send()
}

// recordResult stores a result, unless its comparison began before the probation's start or latest restart.
func (r *replica) recordResult(began time.Time, result Result) {
	r.unlessReleased(func() {
		if !began.Before(r.startedAt) {
			r.latestResult.Store(int32(result))
		}
	})
}
