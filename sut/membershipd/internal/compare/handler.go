package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/stall"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file is the responding side of a comparison: it handles requests about this node's replicas. A request
// carries a watermark, which is a commit index for each relevant Raft log and a time. A replica responds only after
// it has applied its logs up to the watermark, and returns its own watermark for the next request. Otherwise a replica
// that merely lags would seem to lack messages, and would be resynced.
//
// The kinds of request, called verbs, are described in protocol.go. verbLogMatch, verbFetch, verbChoose, verbVerify
// and verbMaxAge are no part of a round, so they neither wait for a watermark nor return one.
//
// A finding is a confirmed difference between the local replica and its peers, and to resync a replica is to replace
// its contents. A log has forked if it has committed entries that its leader lacks (fork.go).

const (
	// applyTimeout is how long to wait for a lagging replica that makes no progress.
	applyTimeout      = 3 * time.Second
	applyPollInterval = 10 * time.Millisecond
)

var errNotCurrent = errors.New("the replica is not current")

// handle executes a request from any node, including this one.
func (c *Comparer) handle(ctx context.Context, req request) (resp response, err error) {
	if req.Verb == verbLogMatch { // asks a leader how far a follower's log can match its own
		return response{Bound: c.raft.MatchLimit(req.Follower)}, nil
	}
	if req.Verb == verbVerify {
		c.refreshReplicas() // a replica that no poll has found yet would count as absent, and so not be verified
	}
	r := c.replicaByGroup(req.Group)
	// These verbs must also work on a replica that is not comparable, such as one without a leader.
	switch {
	case r == nil:
		return resp, errNotCurrent
	case req.Verb == verbFetch:
		return c.handleFetch(r, req)
	case req.Verb == verbChoose:
		return c.handleChoose(r, req.Chosen), nil
	case req.Verb == verbVerify:
		return c.handleVerify(ctx, r), nil
	case req.Verb == verbMaxAge && r.isStream():
		return response{MaxAge: r.StreamConfig().MaxAge}, nil
	case !c.isComparable(r) || !c.waitForWatermark(ctx, r, req.After):
		return resp, errNotCurrent
	}
	switch req.Verb {
	case verbSurvey:
		resp, err = c.handleSurvey(r, req.Brief)
	case verbRead:
		resp, err = c.handleRead(r, req)
	case verbEvictions: // which of these sequences have the stream's limits evicted?
		resp = c.handleEvictions(r, req.Spans)
	case verbLend: // send these messages, for a merge
		resp, err = r.handleLend(req.Spans)
	case verbSuspect: // a peer asks for a check of these sequences
		c.handleSuspect(r, req.Spans)
	case verbSnapshot:
		if !r.Node.Leader() || r.Node.IsObserver() {
			return resp, errors.New("the replica does not lead")
		}
		resp.Snapshot, err = c.raft.TakeSnapshot(r.Member)
		c.js.Log(r.Member).SendHeartbeat() // tells the followers the commit index
	default:
		err = fmt.Errorf("unknown request %q", req.Verb)
	}
	// Take the watermark after the read, so that it covers everything the response reflects.
	resp.At = watermark{Commits: map[string]uint64{}, Time: time.Now().UnixNano()}
	for _, l := range c.relevantLogs(r) {
		resp.At.Commits[l.Node.Group()] = l.Commit
	}
	// Check again: a resync or a catch-up may have begun during the read.
	if !c.isComparable(r) {
		return resp, errNotCurrent
	}
	return resp, err
}

// handleSurvey responds to verbSurvey with the replica's sequences, and with what earlier checks and the operator have
// decided about it.
func (c *Comparer) handleSurvey(r *replica, brief bool) (response, error) {
	resp, err := r.survey(brief)
	resp.MayHaveEvictions = c.refreshEvictions(r)
	c.withLock(func() {
		resp.Chosen = r.chosenByOperator
		resp.Differs = r.finding != nil || len(r.suspectSeqs) > 0
		resp.Outvoted = r.finding != nil && r.finding.fenceIsFinal // it has lost a vote, and is kept from leading
	})
	return resp, err
}

// handleRead responds to verbRead with a digest for each message. It also says whether this node may have missed acks,
// in which case it may keep messages that other replicas have rightly removed.
func (c *Comparer) handleRead(r *replica, req request) (response, error) {
	acksBehind := slices.ContainsFunc(c.relevantLogs(r), req.After.lacksAcks)
	// Sample the migration state both before and after the read, because it can change in between.
	wasMigrating := r.Migrating()
	hadAllConsumers := c.hasAllConsumers(r)
	resp, err := c.readDigests(r, req)
	resp.AcksBehind = acksBehind
	resp.Migrating = wasMigrating || r.Migrating()
	resp.KnowsAcks = resp.Migrating && !acksBehind && hadAllConsumers && c.hasAllConsumers(r)
	return resp, err
}

// handleSuspect schedules a check of the replica that reads a sample of seqs.
func (c *Comparer) handleSuspect(r *replica, seqs seqset.Set) {
	c.withLock(func() {
		r.suspectSeqs = seqset.Union(r.suspectSeqs, seqs).Sample()
		r.due = true
		if r.finding == nil { // check at once, unless the replica is already known to differ
			r.notBefore = time.Time{}
		}
	})
	c.wake.Send()
}

// isComparable reports whether the replica's state should be exactly the result of its Raft log. That requires a
// healthy, caught-up voter that is not being resynced, has not forked, and is not in a membership change.
func (c *Comparer) isComparable(r *replica) bool {
	current := c.js.Replica(r.asset)
	running := current.Node == r.Node && current.Err == nil && current.Running
	if !running || current.InStreamCatchUp || !isCaughtUp(current) {
		return false
	}
	if r.resyncing.Load() || r.fork.forked.Load() {
		return false
	}
	return !r.Node.MembershipChangeInProgress() && r.Node.Healthy() && slices.Contains(r.Node.VotingPeerNames(), c.self)
}

// isCaughtUp reports whether the group has a leader and the local replica has caught up with it.
func isCaughtUp(l seam.ReplicaStatus) bool { return l.CaughtUp() && !l.Node.Leaderless() }

// relevantLogs returns the Raft logs whose entries can change a replica: its own, the meta group's, its stream's if
// it is a consumer, and the logs of the consumers whose acks remove its messages.
func (c *Comparer) relevantLogs(r *replica) []seam.ReplicaStatus {
	logs := []seam.ReplicaStatus{c.js.Log(r.Member)}
	if !c.metaFork.forked.Load() {
		logs = append(logs, c.js.Meta())
	}
	if r.isConsumer() {
		logs = append(logs, c.js.Log(r.stream.Member))
	}
	for _, consumer := range r.removingConsumers() {
		logs = append(logs, c.js.Log(consumer))
	}
	return slices.DeleteFunc(logs, func(l seam.ReplicaStatus) bool { return l.Node == nil })
}

// removingConsumers returns the local replicated consumers whose acks remove the stream's messages. Only work queues
// and interest streams have any.
func (r *replica) removingConsumers() []seam.Member {
	if r.isConsumer() || r.StreamConfig().Retention == server.LimitsPolicy {
		return nil
	}
	return r.Consumers()
}

// waitForWatermark waits until the replica has applied all relevant logs up to mark, and reports whether it has.
//
// A stream does not wait for consumers that have no leader. After a start, package probation keeps them from electing
// one until the stream has been compared, so the wait would be circular.
func (c *Comparer) waitForWatermark(ctx context.Context, r *replica, mark watermark) bool {
	if len(mark.Commits) == 0 {
		return true
	}
	// Where this node leads, send a heartbeat now, so that the followers learn the commit index without delay.
	for _, l := range c.relevantLogs(r) {
		l.SendHeartbeat()
	}
	return waitWhileProgressing(ctx, func() (left uint64) {
		for _, l := range c.relevantLogs(r) {
			isConsumerLog := r.isStream() && l.Node != r.Node && l.Node.Group() != streams.MetaGroup
			electing := isConsumerLog && l.Node.Leaderless()
			if mark.isAheadOf(l) && !electing {
				left += mark.Commits[l.Node.Group()] - l.Processed
			}
		}
		return left
	})
}

// awaitApplied waits until a paused replica has applied the entries that it had already committed, or stops making
// progress.
func (c *Comparer) awaitApplied(ctx context.Context, r *replica) {
	goal := c.js.Log(r.Member).Commit
	waitWhileProgressing(ctx, func() uint64 { return goal - min(goal, c.js.Log(r.Member).Processed) })
}

// isAheadOf reports whether log l has yet to apply entries that the watermark covers. Processed is the index of the
// last applied entry.
func (m watermark) isAheadOf(l seam.ReplicaStatus) bool {
	return l.Processed < m.Commits[l.Node.Group()]
}

// lacksAcks reports whether log l may be missing acks that other replicas have applied.
//
// That includes a new consumer that has applied nothing because it awaits its first leader. Until that leader has
// chosen the start sequence, the consumer appears to need every message, even messages that other replicas have
// removed as acknowledged.
func (m watermark) lacksAcks(l seam.ReplicaStatus) bool { return l.Processed == 0 || m.isAheadOf(l) }

// waitWhileProgressing waits until remaining returns 0. It returns false if ctx is done, or if the value has not
// decreased for applyTimeout. A fixed deadline would be too short for a large backlog.
func waitWhileProgressing(ctx context.Context, remaining func() uint64) bool {
	var clock stall.Clock
	for n := remaining(); n > 0; n = remaining() {
		stalled := clock.Stalled(int(n))
		if stalled > applyTimeout || !await.Sleep(ctx, applyPollInterval) {
			return false
		}
	}
	return true
}

// waitBriefly polls done for up to applyTimeout, and reports whether it returned true.
func waitBriefly(ctx context.Context, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	return await.Until(ctx, applyPollInterval, done)
}

func (r *replica) state() (s server.StreamState) {
	r.Store().FastState(&s)
	return s
}

// survey returns the replica's sequences: a stream's stored messages, or a consumer's outstanding ones. It also
// returns the replica's end: a stream's last sequence, or a consumer's number of deliveries. A brief survey of a
// stream omits the sequences. No messages are read.
func (r *replica) survey(brief bool) (resp response, err error) {
	if r.isStream() {
		state := r.state()
		resp.First, resp.End = state.FirstSeq, state.LastSeq
		if !brief {
			const failedPublishes, withSources = 0, false // a survey needs only the sequences
			resp.State, err = r.Store().EncodedStreamState(failedPublishes, withSources)
		}
		return resp, err
	}
	s, err := consumerStateOf(r.Member)
	if err != nil {
		return resp, err
	}
	return response{End: s.Delivered.Consumer, Outstanding: s.outstanding()}, nil
}

// sequences returns the sequences in the response to a survey.
func (resp response) sequences() (seqset.Set, error) {
	if resp.State == nil {
		return resp.Outstanding, nil
	}
	s, err := server.DecodeStreamState(resp.State)
	if err != nil {
		return nil, err
	}
	return seqset.Held(s), nil
}
