// Package probation keeps a stream replica that was away from serving until it is known to be up to date.
//
// While a node is down, frozen or cut off, its streams' configuration can change, and its files can lose messages.
// Suppose that an operator raises max_age meanwhile. If the node started with the old value, it would delete
// messages that it should keep. And a consumer that reads from a replica with a gap skips those messages for good.
//
// So a returning replica is put on probation, and goes through these steps:
//
//  1. After a start, it waits for the current stream configuration before it applies its Raft log, if an
//     outdated configuration could remove messages (start.go).
//  2. It catches up with its stream leader.
//  3. Package compare checks it against its peers, and reports a Result (replica.go): Agrees, Differs, or
//     Unanswered if too few replicas took part and the replica has no sign of a loss. Until then, it is Pending.
//  4. Once it agrees, it is released: overdue messages expire, and it serves again.
//
// Until then, its consumers do not campaign (consumers.go). It is usually also suspended: it expires no messages,
// answers no gets, and its unreplicated consumers pause. A running node begins probations too, when it loses contact
// or applies new limits out of order (contact.go).
//
// Probation must not cause an outage. A replica on probation votes, stores log entries and may lead its stream, so
// replicas that return together form a quorum, and can be compared with each other.
//
// A probation ends only on evidence, because a consumer that skips a message never goes back. The best evidence is a
// comparison. If no peer can be compared at the moment, for example because the only other running replica is still
// catching up, the replica's own record may show that it lacks no message. A replica with neither kind of evidence
// stays on probation and keeps its node unhealthy, unless the operator has chosen Config.MayGiveUp.
//
// # Limits
//
//   - A configuration update does not wait for the probation that it causes, so a consumer that the replica leads at
//     that moment can still skip messages.
//   - The node does not notice an update that arrives in a snapshot of the meta group. After an absence shorter than
//     contactTimeout, only the periodic comparison finds the resulting difference.
//   - An ephemeral consumer that is created during a probation can deliver messages before it is paused.
//   - A paused consumer can forget a confirmed ack for a pending message that its replica has lost from the start of
//     the stream, and then redelivers that message. This needs the ack policy "all", or an ack that arrives just as
//     the consumer becomes the leader.
package probation

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	// contactTimeout is how long a node may go without hearing a leader before it may have missed a configuration
	// update.
	contactTimeout = seam.LeaderSilenceTimeout
	// configTimeout is how long to wait for a meta leader. A stream can have a quorum while the meta group has none,
	// and then goes on with the configuration that it has.
	configTimeout = 10 * time.Second
	// unansweredTimeout is how long a replica that has caught up and has no sign of a loss waits for a comparison.
	unansweredTimeout = 3 * time.Second
	// overdueAfter is how long any other replica waits before the node names it as overdue. Comparisons queue up, so
	// both times restart whenever Manager.awaitingVerdict reaches a new low.
	overdueAfter = 30 * time.Second

	// The range of the interval at which Run polls the replicas on probation.
	minPollInterval = 5 * time.Millisecond
	maxPollInterval = 100 * time.Millisecond

	contactCheckInterval = 500 * time.Millisecond
)

// Config holds a Manager's settings and dependencies.
type Config struct {
	Server            *server.Server // must not have started yet
	StartsAlone       bool           // the node starts as the only one, so it cannot have missed anything
	CampaignOnRelease bool           // a released consumer campaigns without waiting for its election timer
	MayGiveUp         bool           // an overdue replica serves although it may lack messages
	Log               *slog.Logger
	Workarounds       *workaround.Set   // can turn probation off, and counts its uses
	Leadership        *leadership.Owner // keeps replicas from leading and serving
	// BeforeApply is called just before a replica on probation begins to apply its log after a start. If the probation
	// workaround is off, it is called for every replica.
	BeforeApply func(seam.Machine)
	// OnRelease is called after each probation has ended, when the replica's consumers may campaign.
	OnRelease func()
}

// A Manager begins and ends the probations of one node's replicated streams. It identifies a replica by its
// seam.Machine, which is the stream inside this node's nats-server.
type Manager struct {
	Config
	js   *seam.JetStream
	raft *seam.Raft
	wake tick.Signal

	// startupSynced is set once the node has caught up with the meta group after its start. Streams that start later
	// are not put on probation. Unlike metaView.configCurrent, it stays set when the node loses contact.
	startupSynced     atomic.Bool
	requestComparison atomic.Pointer[func(group string) bool] // see SetCompareFunc
	confirmMaxAge     atomic.Pointer[ConfirmFunc]
	deferrals         []*deferral // only the Run goroutine uses the slice
	contact           contact
	// awaitingVerdict counts the probations that have had neither Agrees nor Differs. A decrease shows that the queue
	// of comparisons is moving. Probations that ended without a verdict stay in the count.
	awaitingVerdict atomic.Int64

	mu          sync.Mutex                // never held while calling the server
	onProbation map[seam.Machine]*replica // the replicas on probation
}

// New returns a Manager. Call Attach before the server starts, and Run afterwards.
func New(cfg Config) *Manager {
	mgr := &Manager{Config: cfg, wake: tick.NewSignal(), onProbation: map[seam.Machine]*replica{}}
	mgr.contact.standIns.byStream = map[seam.Machine]seam.StandIn{}
	mgr.startupSynced.Store(cfg.StartsAlone)
	return mgr
}

// Run advances and ends probations, and watches for lost contact, until ctx is done.
func (mgr *Manager) Run(ctx context.Context) error {
	if !mgr.Workarounds.On(workaround.Probation) {
		return nil
	}
	js, raft := seam.JetStreamOf(mgr.Server), seam.RaftOf(mgr.Server)
	if js == nil || raft == nil {
		return nil // the server is shutting down
	}
	mgr.js, mgr.raft = js, raft
	if err := mgr.interceptGets(ctx); err != nil {
		return err
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { mgr.watchContact(ctx) })
	meta := metaView{leaderHeardAt: time.Now(), lastCatchUpAt: time.Now()}
	for ctx.Err() == nil {
		began := time.Now()
		replicas := mgr.replicasOnProbation()
		mgr.updateMetaView(&meta)
		mgr.reviewDeferrals(ctx, &tasks, meta.configCurrent)
		for _, r := range replicas {
			if r.endIf(func(since time.Time) bool { return mgr.advance(r, since, &meta) }) {
				tasks.Go(func() { mgr.release(r) })
			}
		}
		// With many replicas a poll is expensive. Sleep in proportion, to leave CPU time for the catch-up itself.
		const sleepFactor = 4
		await.Sleep(ctx, sleepFactor*min(time.Since(began), maxPollInterval))
		var nextPoll <-chan time.Time
		if len(replicas)+len(mgr.deferrals) > 0 || !mgr.startupSynced.Load() {
			// Poll quickly after a catch-up, when a release is likely, and then ever more slowly.
			backoff := time.Since(meta.lastCatchUpAt) / 50 // reaches maxPollInterval after about 5 s
			nextPoll = time.After(min(minPollInterval+backoff, maxPollInterval))
		}
		select {
		case <-ctx.Done():
		case <-mgr.wake:
		case <-nextPoll:
		}
	}
	return nil
}

// A metaView is what Run knows about the node's state in the meta group.
type metaView struct {
	running         bool      // the server has started the streams and consumers that it knew about
	configCurrent   bool      // the node hears a meta leader and has caught up with it
	leaderHeardAt   time.Time // when the node last heard a meta leader, or was still starting its groups
	configCurrentAt time.Time // when configCurrent last became true
	firstTerm       uint64    // the meta group's term when it was first observed
	announcedTerm   uint64    // see announceCommit
	lastCatchUpAt   time.Time // when the node or one of its replicas last caught up

	// votedSinceStart means that the node had voted in a term after firstTerm when configCurrent became true. A node
	// that took part in electing the meta leader expects to have missed no writes, so its replicas with per-message
	// TTLs need not wait to hear from their stream leaders before they apply their logs. See knowsNextWrite.
	votedSinceStart bool
}

// updateMetaView updates v from the meta group's current state.
func (mgr *Manager) updateMetaView(v *metaView) {
	meta := seam.MetaNode(mgr.Server)
	if meta == nil {
		return
	}
	hasLeader := mgr.hearsLeader(meta)
	status := mgr.js.Meta()
	current := hasLeader && status.Running && status.CaughtUp()
	if hasLeader || !status.Running {
		v.leaderHeardAt = time.Now()
	}
	if hasLeader {
		announceCommit(status, &v.announcedTerm)
	}
	v.firstTerm = cmp.Or(v.firstTerm, meta.Term())
	if current && !v.configCurrent {
		// The second result is false if the server holds the Raft node's lock. s is then zero, so votedSinceStart
		// becomes false, which costs a replica a wait of at most two heartbeats.
		s, _ := mgr.raft.Status(meta)
		v.lastCatchUpAt = time.Now()
		v.configCurrentAt = time.Now()
		v.votedSinceStart = s.Vote != "" && s.Term > v.firstTerm
	}
	v.running = status.Running
	v.configCurrent = current
	if current {
		mgr.startupSynced.Store(true)
	}
}

// hearsLeader reports whether a Raft node leads, has recently heard its leader, or is in a catch-up that makes
// progress.
//
// For a follower it is false while the server holds the Raft node's lock. That is safe, because false begins no
// probation and only makes Run wait for a later poll. The exception is a meta leader that no poll hears for
// configTimeout: the replicas then go on with the configuration that they have.
func (mgr *Manager) hearsLeader(node server.RaftNode) bool {
	s, _ := mgr.raft.Status(node) // s is zero if the server holds the lock
	if node.Leader() {
		return true
	}
	if s.State != server.Follower {
		return false
	}
	// During a catch-up, heartbeats do not update s.LeaderHeardAt.
	return time.Since(s.LeaderHeardAt) < contactTimeout || (s.CatchingUp && !catchUpStalled(s))
}

func catchUpStalled(s seam.RaftStatus) bool { return s.CatchupStalledFor > contactTimeout }

// announceCommit makes a new leader send its commit index right away, once per term. Its followers would otherwise
// wait a second for the next heartbeat.
func announceCommit(l seam.ReplicaStatus, announcedTerm *uint64) {
	if l.Node != nil && l.Node.Leader() && l.Node.Term() != *announcedTerm {
		*announcedTerm = l.Node.Term()
		l.SendHeartbeat()
	}
}

func (mgr *Manager) replicasOnProbation() []*replica {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return slices.Collect(maps.Values(mgr.onProbation))
}

func (mgr *Manager) find(m seam.Machine) *replica {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.onProbation[m]
}

// Holds reports whether a stream replica is on probation.
func (mgr *Manager) Holds(m seam.Machine) bool { return mgr.find(m) != nil }

// MissedUpdate reports whether a stream replica is on probation because it has applied new limits out of order.
func (mgr *Manager) MissedUpdate(m seam.Machine) bool {
	r := mgr.find(m)
	return r != nil && r.missedUpdate.Load()
}

// Amend keeps an otherwise healthy node unhealthy while a replica awaits its comparison, and names the replicas that
// are overdue. Package compare reports the replicas that differ.
func (mgr *Manager) Amend(d *health.Data) {
	waiting := slices.DeleteFunc(mgr.replicasOnProbation(), func(r *replica) bool { return r.result() == Differs })
	slices.SortFunc(waiting, func(a, b *replica) int { return cmp.Compare(a.asset.Stream, b.asset.Stream) })
	d.Behind.First = slices.Clip(d.Behind.First) // the caller shares the array
	for _, r := range waiting {
		if r.overdue.Load() {
			d.Behind.Add(func() string { return r.asset.Name() + ": " + overdueReason })
		}
	}
	if d.Behind.Count+d.Leaderless.Count == 0 && len(waiting) > 0 {
		d.Behind.Add(func() string { return "this node's replicas are being compared with the others" })
	}
}
