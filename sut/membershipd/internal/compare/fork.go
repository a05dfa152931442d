package compare

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// This file detects and repairs a forked Raft log: a follower's log with committed entries that its leader lacks.
//
// That happens only if a quorum has lost committed entries, for example because two data directories were replaced
// with older copies. nats-server lets such a follower ignore its leader and reports nothing. The usual comparison of
// replicas (round.go) cannot work, because the same log index means different entries on the two sides.
//
// Instead, the follower asks its leader for a bound: the latest index and term at which their logs can still match.
// For example, if the follower has committed up to index 90 and the bound is 80, the log has forked.
//
// The replica then gets a finding, which shows the difference to the operator, and is fenced, so that it does not lead
// or answer direct gets. If it has messages that the leader lacks, they are quarantined, that is, saved in a file, and
// the operator must choose between the two histories (resolve.go).

// forkState records whether a Raft node's log has forked.
type forkState struct {
	forked       atomic.Bool
	verifiedTerm atomic.Uint64 // the latest term whose leader was found to have all of the node's committed entries
}

// detectFork updates fork, and reports whether the node's log has forked. It asks the leader once per term, and on
// every call while the log is forked. If the leader cannot be asked, the previous result stands. It skips logs in
// memory, which package calls handles.
func (c *Comparer) detectFork(ctx context.Context, node server.RaftNode, fork *forkState) bool {
	status, known := c.raft.Status(node)
	if node.Leader() {
		fork.forked.Store(false)
	}
	if !known || status.InMemory || status.State != server.Follower || status.Leader == "" ||
		status.Term == fork.verifiedTerm.Load() {
		return fork.forked.Load()
	}
	ctx, cancel := context.WithTimeout(ctx, confirmDelay)
	defer cancel()
	resp, err := c.ask(ctx, status.Leader, request{Verb: verbLogMatch,
		Follower: seam.MatchLimitRequest{Group: node.Group(), Term: status.Term, Last: status.Last()}})
	if err == nil && resp.Bound != nil {
		// The two logs can match at no later index, and in no later term, than the leader's bound.
		committedBeyondBound := resp.Bound.Index < status.Commit
		lastEntryCommitted := status.Commit == status.LastIndex && status.Commit > 0
		committedInLaterTerm := lastEntryCommitted && resp.Bound.Term < status.LastTerm
		fork.forked.Store(committedBeyondBound || committedInLaterTerm)
		if !fork.forked.Load() {
			fork.verifiedTerm.Store(status.Term)
		}
	}
	return fork.forked.Load()
}

// watchMetaFork runs detectFork for the meta group until ctx is done. A forked meta log is only reported.
func (c *Comparer) watchMetaFork(ctx context.Context) {
	for tick.Wait(ctx, pollInterval) {
		was := c.metaFork.forked.Load()
		meta := seam.MetaNode(c.Server)
		if meta == nil {
			continue
		}
		if forked := c.detectFork(ctx, meta, &c.metaFork); forked != was {
			c.OnHealthChange()
		}
	}
}

const metaForkedMessage = "the meta group has two histories, and this node misses changes of streams: stop it, " +
	"move its data directory away, and start it again"

var errForked = errors.New("the replica's log has forked")

// repairFork fences a replica whose log has forked, and then empties the replica and its log so that nats-server copies
// the leader. If the replica has messages that the leader lacks, repairFork quarantines them and waits for the
// operator's decision first.
//
// It always returns an error, errForked if nothing failed, because no comparison has taken place.
func (c *Comparer) repairFork(ctx context.Context, r *replica) error {
	var previous *finding
	var overruled bool // the operator has chosen another replica
	c.withLock(func() { previous, overruled = r.finding, r.forkOverruled })
	// The messages are quarantined already, and the operator has not decided yet.
	if previous != nil && previous.ambiguity == twoHistories && r.disputeSaved && !overruled {
		return errForked
	}
	// A fork needs no vote among the replicas, so the finding is final (decided) at once.
	f := &finding{location: "in its Raft log", status: "it is being resynced", fenced: true, decided: true}
	surplus, err := c.missingFromLeader(ctx, r)
	if err != nil {
		f.status = err.Error()
	}
	if len(surplus) > 0 {
		f.location = describeRange(surplus)
	}
	if len(surplus) > 0 && !overruled {
		f.ambiguity = twoHistories
		f.status = r.resolveHint(twoHistories)
	} else if !c.AutoResync {
		f.status = haltedMessage
	}
	c.setFinding(r, f)
	if err != nil {
		return err
	}
	if err := c.quarantineDisputed(r, surplus); err != nil {
		return err
	}
	if f.ambiguity != unambiguous || !c.AutoResync { // the operator must decide, or resyncs are turned off
		return errForked
	}
	raftStatus, _ := c.raft.Status(r.Node)
	if err := c.dropIndexes(r); err != nil { // they would seem to describe the new blocks, which reuse the numbers
		return err
	}
	// ResetFollower returns false if the follower is busy, or if its term or log has changed since raftStatus was
	// read.
	emptied, err := c.raft.ResetFollower(r.Member, raftStatus)
	if emptied && r.isStream() {
		c.OnEmptied(r.StreamReplica())
	}
	if emptied {
		c.Log.Warn("this node gives up its own history of a replica, and resyncs it from the leader", "what", r.name)
		r.fork.forked.Store(false)
		c.recordResync(r)
	}
	return cmp.Or(err, errForked)
}

// missingFromLeader returns the replica's messages that the leader lacks or has with different contents. It does not
// wait for any log index, since the indexes of forked logs are not comparable.
func (c *Comparer) missingFromLeader(ctx context.Context, r *replica) (surplus seqset.Set, _ error) {
	if r.isConsumer() || r.isNodesBucket() {
		return nil, nil
	}
	seqs, err := seqset.InStore(r.Store())
	for err == nil && len(seqs) > 0 {
		req := request{Verb: verbRead, Group: r.asset.Group, Spans: seqs[:min(len(seqs), maxSpans)],
			After: watermark{Time: time.Now().UnixNano()}}
		own, errOwn := c.readDigests(r, req)
		leader, errLeader := c.ask(ctx, r.Node.GroupLeader(), req)
		err = errors.Join(errOwn, errLeader)
		// Each side returns digests for a prefix of the requested sequences. Consume the prefix that both have
		// covered.
		for i := range min(len(own.Digests), len(leader.Digests)) / digestSize {
			// Digests below digestAcked mean that the message is absent or expiring, so nothing would be lost.
			if seq := seqs.Pop(); own.digest(i) >= digestAcked && own.digest(i) != leader.digest(i) {
				surplus.Add(seq, seq)
			}
		}
	}
	return surplus, err
}

// isNodesBucket reports whether the replica belongs to the nodes bucket. Losing its messages is harmless, because every
// node writes to it each second.
func (r *replica) isNodesBucket() bool {
	return r.asset.Account == streams.AccountControl && r.asset.Stream == streams.BucketStream(streams.BucketNodes)
}
