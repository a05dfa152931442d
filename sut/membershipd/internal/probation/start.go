package probation

import (
	"context"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file begins probations when the node starts. It hooks into the server, because a probation must begin before
// the replica first expires a message or applies a log entry.
//
// A replica that was offline may have missed writes and configuration updates. A probation that begins at the start
// therefore suspends the replica: it expires no messages and serves no reads. The probation normally ends when the
// replica has the current configuration, has caught up, and agrees with its peers. There are exceptions, so that
// probation causes no outage: the wait for the configuration ends if the meta group has no leader, and the comparison
// can be waived if peers do not answer. A replica that differs from its peers resumes expiry, but still serves no
// reads. See [Manager.advance] and [Manager.mayServe].
//
// The type replica holds the state of one probation. Its local field, a seam.Machine, is nats-server's stream object.
// The server first opens a stream's store (StreamOpened), and later starts to apply its Raft log (StreamStarts).

// Attach registers the Manager's hooks. Call it before registering the hooks that give an opened stream its max_age,
// so that expiry is suspended first.
func (mgr *Manager) Attach(events *seam.Events) {
	// Without probations, the BeforeApply callback must still learn that a replica is about to apply its log.
	if !mgr.Workarounds.On(workaround.Probation) {
		events.On(seam.StreamStarts, func(e seam.Event) {
			if m, ok := seam.FindStream(mgr.Server, e.Account, e.Stream); ok {
				mgr.BeforeApply(m)
			}
		})
		return
	}
	events.On(seam.StreamOpened, func(e seam.Event) { mgr.holdIfStarting(e) })
	events.On(seam.StreamStarts, func(e seam.Event) {
		if r := mgr.holdIfStarting(e); r != nil {
			mgr.awaitConfig(r)
		}
	})
	events.On(seam.ConsumerStarts, mgr.onConsumerStart)
	events.On(seam.ConsumerLeads, func(e seam.Event) {
		mgr.holdIfStarting(e)
		if m, ok := seam.FindStream(mgr.Server, e.Account, e.Stream); ok {
			// Pause the new consumer leader if its stream may not deliver messages. That can be the case even without a
			// probation, if the replica differs from its peers.
			mgr.Leadership.PauseNewConsumer(m.Member(), e.Consumer)
		}
	})
}

// holdIfStarting puts the event's stream on probation and suspends it, if the stream is replicated and the node has not
// yet caught up with the meta group since its start. That includes replicas that the node creates from scratch, because
// they were in memory or on a disk that is gone. It returns the stream's probation, new or existing, or nil.
func (mgr *Manager) holdIfStarting(e seam.Event) *replica {
	m, ok := seam.FindStream(mgr.Server, e.Account, e.Stream) // this node's replica of the stream
	if !ok || mgr.startupSynced.Load() {
		return mgr.find(m) // only a probation that has already begun
	}
	// During a scale-down or a move, a stream that is configured with one replica still has a Raft group.
	if m.Config().Replicas < 2 && m.Group() == nil {
		return mgr.find(m)
	}
	r, _ := mgr.beginProbation(e.Account, m)
	r.suspend()
	return r
}

// awaitConfig blocks the goroutine that applies a stream's log until the node has the current configuration, if an
// outdated one could do harm. It then calls the BeforeApply callback.
func (mgr *Manager) awaitConfig(r *replica) {
	quit := r.local.MonitorQuit()
	if node := r.local.Group(); node != nil && staleConfigMatters(r.asset.Account, r.local.Config()) {
		select {
		case <-r.mayApply: // the node has the current configuration
		case <-r.done: // the probation has ended
		case <-quit: // the server is stopping this goroutine
		case <-node.QuitC():
		}
	}
	mgr.BeforeApply(r.local)
}

// staleConfigMatters reports whether a replica that has missed a configuration update could remove messages that its
// peers keep, or store them under other subjects. The limits of the daemon's own streams (AccountControl) never change.
func staleConfigMatters(account string, c server.StreamConfig) bool {
	if account == streams.AccountControl {
		return false
	}
	hasLimits := c.MaxAge > 0 || c.MaxMsgs > 0 || c.MaxBytes > 0 || c.MaxMsgsPer > 0
	return hasLimits || c.Retention == server.InterestPolicy || c.SubjectTransform != nil
}

// interceptGets delays message get requests to a suspended stream leader until its probation ends. Unlike direct
// gets, these cannot be left to another replica. A request is dropped once its client has probably timed out.
func (mgr *Manager) interceptGets(ctx context.Context) error {
	return seam.Intercept(mgr.Server, server.JSApiMsgGet, func(c *seam.Call) {
		// Without a local replica, m is zero and find returns nil.
		m, _ := seam.FindStream(mgr.Server, c.Account.Name, c.Stream())
		r := mgr.find(m)
		if r == nil || !r.suspended.Load() || !isLeader(m) {
			c.Proceed()
			return
		}
		go func() {
			select {
			case <-r.done:
				c.Proceed()
			case <-time.After(2 * unansweredTimeout):
			case <-ctx.Done():
			}
		}()
	})
}

func isLeader(m seam.Machine) bool {
	node := m.Group()
	return node != nil && node.State() == server.Leader
}
