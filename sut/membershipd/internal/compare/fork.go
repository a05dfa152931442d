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
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// This file detects and repairs a forked Raft log: a follower's log with committed entries that its leader lacks.
//
// That happens only if a quorum has lost committed entries, for example because two data directories were replaced
// with older copies. nats-server lets such a follower ignore its leader and reports nothing. A normal round cannot
// compare the replica, because the same log index means different entries on the two sides.

// forkState records whether a Raft node's log has forked.
type forkState struct {
	forked       atomic.Bool
	verifiedTerm atomic.Uint64 // the latest term whose leader was found to have all of the node's committed entries
}

// detectFork updates l, and reports whether the node's log has forked. It asks the leader once per term, and on
// every call while the log is forked. If the leader cannot be asked, the previous result stands. It skips logs in
// memory, which package calls handles.
func (c *Comparer) detectFork(ctx context.Context, node server.RaftNode, l *forkState) bool {
	s, known := c.raft.Status(node)
	if node.Leader() {
		l.forked.Store(false)
	}
	if !known || s.InMemory || s.State != server.Follower || s.Leader == "" || s.Term == l.verifiedTerm.Load() {
		return l.forked.Load()
	}
	ctx, cancel := context.WithTimeout(ctx, confirmDelay)
	defer cancel()
	resp, err := c.ask(ctx, s.Leader, request{Verb: verbBound,
		Follower: seam.MatchLimitRequest{Group: node.Group(), Term: s.Term, Last: s.Last()}})
	if err == nil && resp.Bound != nil {
		// The two logs can match at no later index, and in no later term, than the leader's bound.
		committedBeyondBound := resp.Bound.Index < s.Commit
		lastEntryCommitted := s.Commit == s.LastIndex && s.Commit > 0
		l.forked.Store(committedBeyondBound || lastEntryCommitted && resp.Bound.Term < s.LastTerm)
		if !l.forked.Load() {
			l.verifiedTerm.Store(s.Term)
		}
	}
	return l.forked.Load()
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
			c.Changed()
		}
	}
}

const metaForkedMessage = "the meta group has two histories, and this node misses changes of streams: stop it, " +
	"move its data directory away, and start it again"

var errForked = errors.New("the replica's log has forked")

// rejoin fences a replica whose log has forked, and then empties the replica and its log so that nats-server copies
// the leader. If the replica has messages that the leader lacks, rejoin quarantines them and waits for the
// operator's decision first.
//
// It always returns an error, errForked if nothing failed, because no comparison has taken place.
func (c *Comparer) rejoin(ctx context.Context, r *replica) error {
	var previous *finding
	var overruled bool
	c.withLock(func() { previous, overruled = r.finding, r.overruled })
	if previous != nil && previous.ambiguity == twoHistories && r.disputeSaved && !overruled {
		return errForked
	}
	f := &finding{location: "in its Raft log", status: "it is being healed", fenced: true, decided: true}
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
	} else if !c.Heal {
		f.status = haltedMessage
	}
	c.setFinding(r, f)
	if err != nil {
		return err
	}
	if err := c.quarantineDisputed(r, surplus); err != nil || f.ambiguity != unambiguous || !c.Heal {
		return cmp.Or(err, errForked)
	}
	s, _ := c.raft.Status(r.Node)
	if err := c.dropIndexes(r); err != nil {
		return err
	}
	done, err := c.raft.ResetFollower(r.Member, s)
	if done && r.stream == nil {
		c.Emptied(r.StreamReplica())
	}
	if done {
		c.Log.Warn("this node gives up its own history of a replica, and copies the leader", "what", r.name)
		r.fork.forked.Store(false)
		c.noteReplaced(r)
	}
	return cmp.Or(err, errForked)
}

// missingFromLeader returns the replica's messages that the leader lacks or has with different contents. It does not
// wait for any log index, since the indexes of forked logs are not comparable.
func (c *Comparer) missingFromLeader(ctx context.Context, r *replica) (surplus seqset.Set, _ error) {
	if r.stream != nil || r.expendable() {
		return nil, nil
	}
	seqs, err := seqset.InStore(r.Store())
	for err == nil && len(seqs) > 0 {
		req := request{Verb: verbRead, Group: r.asset.Group, Spans: seqs[:min(len(seqs), maxSpans)],
			After: watermark{Time: time.Now().UnixNano()}}
		own, errOwn := c.readDigests(r, req)
		leader, errLeader := c.ask(ctx, r.Node.GroupLeader(), req)
		err = errors.Join(errOwn, errLeader)
		for i := range min(len(own.Digests), len(leader.Digests)) / digestSize {
			if seq := seqs.Pop(); own.digest(i) >= digestAcked && own.digest(i) != leader.digest(i) {
				surplus.Add(seq, seq)
			}
		}
	}
	return surplus, err
}

// expendable reports whether losing the replica's messages is harmless. That is true only of the nodes bucket, which
// every node rewrites each second.
func (r *replica) expendable() bool {
	return r.asset.Account == streams.AccountControl && r.asset.Stream == streams.BucketStream(streams.BucketNodes)
}
