package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/stall"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const (
	applyLimit = 3 * time.Second // for a replica that is behind to apply any entry
	applyPoll  = 10 * time.Millisecond
)

var errNotCurrent = errors.New("the replica is not current")

// answer tells about one of this node's replicas.
func (c *Comparer) answer(ctx context.Context, q request) (a answer, err error) {
	if q.Verb == bound {
		return answer{Bound: c.raft.Bound(q.Follower)}, nil
	}
	r := c.find(q.Group)
	switch {
	case r == nil:
		return a, errNotCurrent
	case q.Verb == fetch:
		return c.fetch(r, q)
	case q.Verb == choose:
		return c.choose(r, q.Chosen), nil
	case !c.current(r) || !c.reach(ctx, r, q.After):
		return a, errNotCurrent
	}
	switch q.Verb {
	case survey:
		a, err = r.survey(q.Brief)
		a.Evicts = c.evicts(r)
		c.update(func() { a.Chosen, a.Differs = r.chosen, r.finding != nil || len(r.suspected) > 0 })
	case read:
		behind := slices.ContainsFunc(c.logs(r), q.After.lacksAcks)
		migrated, hadConsumers := r.Migrating(), c.hasAllConsumers(r)
		a, err = c.read(r, q)
		a.AcksBehind, a.Migrating = behind, migrated || r.Migrating()
		a.KnowsAcks = a.Migrating && !behind && hadConsumers && c.hasAllConsumers(r)
	case evictions:
		a = c.evictionsOf(r, q.Spans)
	case lend:
		a, err = r.lend(q.Spans)
	case suspect:
		c.update(func() {
			r.suspected, r.due = seqset.Union(r.suspected, q.Spans).Sample(), true
			if r.finding == nil {
				r.notBefore = time.Time{}
			}
		})
		c.wake.Send()
	case snapshot:
		if !r.Node.Leader() || r.Node.IsObserver() {
			return a, errors.New("the replica does not lead")
		}
		a.Snapshot, err = c.raft.TakeSnapshot(r.Member)
		c.js.Log(r.Member).SpreadCommit()
	default:
		err = fmt.Errorf("unknown request %q", q.Verb)
	}
	a.At = moment{Commits: map[string]uint64{}, Time: time.Now().UnixNano()}
	for _, l := range c.logs(r) {
		a.At.Commits[l.Node.Group()] = l.Commit
	}
	if !c.current(r) {
		return a, errNotCurrent
	}
	return a, err
}

// current reports whether the replica's state should be the result of its log.
func (c *Comparer) current(r *replica) bool {
	now := c.js.Replica(r.asset)
	return now.Node == r.Node && now.Err == nil && now.Running && !now.Copying && follows(now) && !r.healing.Load() &&
		!r.lineage.forked.Load() && !r.Node.MembershipChangeInProgress() && r.Node.Healthy() &&
		slices.Contains(r.Node.VotingPeerNames(), c.self)
}

func follows(l seam.Replica) bool { return l.CaughtUp() && !l.Node.Leaderless() }

// logs lists the Raft logs whose entries change a replica.
func (c *Comparer) logs(r *replica) []seam.Replica {
	logs := []seam.Replica{c.js.Log(r.Member)}
	if !c.meta.forked.Load() {
		logs = append(logs, c.js.Meta())
	}
	if r.stream != nil {
		logs = append(logs, c.js.Log(r.stream.Member))
	}
	for _, consumer := range r.removers() {
		logs = append(logs, c.js.Log(consumer))
	}
	return slices.DeleteFunc(logs, func(l seam.Replica) bool { return l.Node == nil })
}

// removers are the consumers whose acks remove a stream's messages.
func (r *replica) removers() []seam.Member {
	if r.stream != nil || r.StreamConfig().Retention == server.LimitsPolicy {
		return nil
	}
	return r.Consumers()
}

// reach waits until the replica has applied all entries up to a moment. A stream does not wait for consumers without
// a leader: after a start they elect one only when it has been compared.
func (c *Comparer) reach(ctx context.Context, r *replica, m moment) bool {
	if len(m.Commits) == 0 {
		return true
	}
	for _, l := range c.logs(r) {
		l.SpreadCommit()
	}
	return approach(ctx, func() (left uint64) {
		for _, l := range c.logs(r) {
			electing := r.stream == nil && l.Node != r.Node && l.Node.Group() != streams.MetaGroup && l.Node.Leaderless()
			if m.isAhead(l) && !electing {
				left += m.Commits[l.Node.Group()] - l.Processed
			}
		}
		return left
	})
}

// drain waits until a paused replica has applied what it had committed.
func (c *Comparer) drain(ctx context.Context, r *replica) {
	goal := c.js.Log(r.Member).Commit
	approach(ctx, func() uint64 { return goal - min(goal, c.js.Log(r.Member).Processed) })
}

func (m moment) isAhead(l seam.Replica) bool { return l.Processed < m.Commits[l.Node.Group()] }

// lacksAcks also covers a new consumer that waits for its first leader. Until that leader has chosen its start,
// it seems to need every message, also those that other replicas have removed as acknowledged.
func (m moment) lacksAcks(l seam.Replica) bool { return l.Processed == 0 || m.isAhead(l) }

// approach waits until nothing is left. It gives up only when that stops shrinking.
func approach(ctx context.Context, left func() uint64) bool {
	var clock stall.Clock
	for now := left(); now > 0; now = left() {
		stalled := clock.Stalled(int(now))
		if stalled > applyLimit || !await.Sleep(ctx, applyPoll) {
			return false
		}
	}
	return true
}

func soon(ctx context.Context, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, applyLimit)
	defer cancel()
	return await.Until(ctx, applyPoll, done)
}

func (r *replica) state() (s server.StreamState) {
	r.Store().FastState(&s)
	return s
}

// survey reads no messages.
func (r *replica) survey(brief bool) (a answer, err error) {
	if r.stream == nil {
		state := r.state()
		a.First, a.End = state.FirstSeq, state.LastSeq
		if !brief {
			a.State, err = r.Store().EncodedStreamState(0, false)
		}
		return a, err
	}
	s, err := deliveriesOf(r.Member)
	if err != nil {
		return a, err
	}
	return answer{End: s.Delivered.Consumer, Owed: s.owed()}, nil
}

// sequences decodes the answer to a survey.
func (a answer) sequences() (seqset.Set, error) {
	if a.State == nil {
		return a.Owed, nil
	}
	s, err := server.DecodeStreamState(a.State)
	if err != nil {
		return nil, err
	}
	return seqset.Held(s), nil
}
