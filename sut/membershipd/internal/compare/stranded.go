package compare

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file rescues a stranded replica: a follower that lost its leader in the middle of a catch-up.
//
// A follower receives the leader's snapshot first, and the messages afterwards. If the leader is lost in between,
// the follower cannot lead. If it has the longest Raft log, no other replica can win an election either. nats-server
// fetches messages only from a leader, so the stream would stay down. The stranded replica therefore fetches the
// messages from the other followers: copyFrom sends verbFetch requests, and handleFetch responds on the other node.

// maxFetchBytes is the size at which a response with messages is cut off, here and in a merge (verbLend). The last
// message may exceed it.
const maxFetchBytes = 1 << 20

// A catchUpMessage is a message encoded as in nats-server's catch-up.
type catchUpMessage struct {
	Seq     uint64 `json:"seq"`
	Command []byte `json:"command"`
}

// CatchUp fills a stream replica that is behind its snapshot with messages from the other followers. stream has the
// form ACCOUNT/NAME. The goroutine that applies the stream's log must call it, and must then apply the snapshot
// again.
func (c *Comparer) CatchUp(ctx context.Context, stream string) {
	set := workaround.FromContext(ctx)
	if !set.On(workaround.LeaderlessCatchUp) {
		return
	}
	for _, r := range c.allReplicas() {
		if r.isConsumer() || r.asset.Account+"/"+r.asset.Stream != stream {
			continue
		}
		// Keep the follower from applying its log during the copy.
		if err := c.Leadership.Hold(r.Member, leadership.Stranded); err != nil {
			continue
		}
		set.Count(workaround.LeaderlessCatchUp)
		if err := c.catchUp(ctx, r); err != nil {
			c.Log.Warn("a replica cannot catch up without a leader", "what", r.name, "why", err)
		}
		c.Leadership.ReleaseKeepPaused(r.Member, leadership.Stranded) // the server resumes the log after the snapshot
	}
}

// catchUp copies the snapshot's missing messages from each peer in turn. It gives up on messages only if the stream
// is in memory and every peer has confirmed that it has no more.
func (c *Comparer) catchUp(ctx context.Context, r *replica) error {
	index, encoded, err := r.Node.LoadLastSnapshot()
	if err != nil {
		return err
	}
	goal, err := server.DecodeStreamState(encoded)
	if err != nil {
		return err
	}
	wanted := seqset.Held(goal)
	missing := func() seqset.Set { return wanted.Without(seqset.Range(0, r.state().LastSeq)) }
	var copyErr error
	for _, node := range slices.Sorted(slices.Values(r.Node.PeerNames())) {
		if node != c.self {
			copyErr = errors.Join(copyErr, c.copyFrom(ctx, node, r, index, missing))
		}
	}
	if rest := missing(); len(rest) > 0 {
		if copyErr != nil || r.Store().Type() == server.FileStorage { // a disk that has them may come back
			return errors.Join(fmt.Errorf("no replica has sent the messages from %d on", rest[0].First), copyErr)
		}
		c.Log.Error("messages of a stream in memory are LOST: each node that had them has restarted", "what", r.name,
			"from", rest[0].First, "to", goal.LastSeq)
	}
	c.Log.Info("a replica has caught up without a leader", "what", r.name)
	return r.SkipTo(goal.LastSeq) // the snapshot may end with removed messages
}

// copyFrom appends the missing messages that one node has. It returns nil once nothing is missing, or the node has no
// more messages for the snapshot at the given Raft index.
func (c *Comparer) copyFrom(ctx context.Context, node string, r *replica, index uint64,
	missing func() seqset.Set) error {
	group := r.asset.Group
	for rest := missing(); len(rest) > 0; rest = missing() {
		if name := c.js.NodeName(node); !c.PeersUp()[name] {
			return fmt.Errorf("%s is down", name)
		}
		resp, err := c.ask(ctx, node, request{Verb: verbFetch, Group: group, Spans: rest[:min(len(rest), maxSpans)],
			After: watermark{Commits: map[string]uint64{group: index}}, Snapshot: c.raft.SnapshotPosition(r.Node)})
		if err != nil || resp.End == 0 {
			return err
		}
		for _, m := range resp.Messages {
			if err := r.Append(m.Seq, m.Command); err != nil {
				return err
			}
		}
		if err := r.SkipTo(resp.End); err != nil {
			return err
		}
	}
	return nil
}

// handleFetch responds to verbFetch with the first of the requested messages. Sequences up to End that the response
// omits were removed. An End of 0 means that the replica has no more.
//
// A replica that is known to differ from its peers (it has a finding) responds too: it cannot be resynced without a
// leader, and the election waits for this catch-up. But it stops at the first message that it lacks, because that
// message may be lost rather than removed.
func (c *Comparer) handleFetch(r *replica, req request) (resp response, err error) {
	var differs, otherHistory bool
	c.withLock(func() {
		differs = r.finding != nil
		// The replica uses a sequence for a different message than its peers do, or its Raft log has diverged.
		otherHistory = differs && (r.finding.ambiguity == twoHistories || r.fork.forked.Load())
	})
	now := c.js.Replica(r.asset)
	replacedOrDown := now.Node != r.Node || now.Err != nil || !now.Running
	if otherHistory || replacedOrDown {
		return resp, errNotCurrent
	}
	// The requester's snapshot proves which entries are committed, so this follower can apply them without a leader.
	commitAdvanced := c.raft.CommitUpTo(r.Node, req.Snapshot)
	logged, committed, _ := r.Node.Progress()
	stillApplying := c.js.Replica(r.asset).Processed < committed
	load := r.Loader()
	beyondEnd := seqset.Range(r.state().LastSeq+1, seqset.MaxSeq)
	for seq := range req.Spans.Without(beyondEnd).All {
		m, err := load(seq)
		if err != nil {
			return resp, err
		}
		if m == nil && differs {
			if resp.End == 0 {
				return resp, fmt.Errorf("it differs from the other replicas, and lacks message %d", seq)
			}
			break
		}
		if m != nil {
			command := m.Command()
			resp.Messages = append(resp.Messages, catchUpMessage{Seq: seq, Command: command})
			resp.BytesRead += int64(len(command))
		}
		resp.End = seq
		if resp.BytesRead >= maxFetchBytes {
			break
		}
	}
	switch {
	case r.state().LastSeq < resp.End: // the store was truncated meanwhile
		return resp, errNotCurrent
	// The requester takes an End of 0 as final, so fail instead if this replica's log may still yield messages.
	case resp.End == 0 && commitAdvanced && stillApplying:
		return resp, errors.New("it is still applying its log")
	case resp.End == 0 && !commitAdvanced && committed < min(logged, req.After.Commits[req.Group]):
		return resp, errors.New("its log has entries that it cannot apply without a leader")
	}
	return resp, nil
}
