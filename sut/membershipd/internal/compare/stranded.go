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

const fetchBytes = 1 << 20 // of one answer, plus a message

// copied is a message as in a catch-up.
type copied struct {
	Seq     uint64 `json:"seq"`
	Command []byte `json:"command"`
}

// CatchUp fills a replica that is behind its snapshot from other followers. The server asks only a leader,
// and none can be elected while such a replica has the longest log. The goroutine that applies the log must
// call it, and then apply the snapshot again. stream is ACCOUNT/NAME.
func (c *Comparer) CatchUp(ctx context.Context, stream string) {
	set := workaround.FromContext(ctx)
	if !set.On(workaround.LeaderlessCatchUp) {
		return
	}
	for _, r := range c.all() {
		if r.stream != nil || r.asset.Account+"/"+r.asset.Stream != stream {
			continue
		}
		if err := c.Leadership.Hold(r.Member, leadership.Stranded); err != nil {
			continue
		}
		set.Count(workaround.LeaderlessCatchUp)
		if err := c.catchUp(ctx, r); err != nil {
			c.Log.Warn("a replica cannot catch up without a leader", "what", r.name, "why", err)
		}
		c.Leadership.LeaveToServer(r.Member, leadership.Stranded)
	}
}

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
	var doubts error
	for _, node := range slices.Sorted(slices.Values(r.Node.PeerNames())) {
		if node != c.self {
			doubts = errors.Join(doubts, c.copyFrom(ctx, node, r, index, missing))
		}
	}
	if rest := missing(); len(rest) > 0 {
		if doubts != nil || r.Store().Type() == server.FileStorage { // a disk may come back
			return errors.Join(fmt.Errorf("no replica has sent the messages from %d on", rest[0].First), doubts)
		}
		c.Log.Error("messages of a stream in memory are LOST: each node that had them has restarted", "what", r.name,
			"from", rest[0].First, "to", goal.LastSeq)
	}
	c.Log.Info("a replica has caught up without a leader", "what", r.name)
	return r.SkipTo(goal.LastSeq)
}

// copyFrom returns nil when the node has no more to give for the snapshot at index.
func (c *Comparer) copyFrom(ctx context.Context, node string, r *replica, index uint64,
	missing func() seqset.Set) error {
	group := r.asset.Group
	for rest := missing(); len(rest) > 0; rest = missing() {
		if name := c.js.NodeName(node); !c.Up()[name] {
			return fmt.Errorf("%s is down", name)
		}
		a, err := c.ask(ctx, node, request{Verb: fetch, Group: group, Spans: rest[:min(len(rest), maxSpans)],
			After: moment{Commits: map[string]uint64{group: index}}, Snapshot: c.raft.SnapshotAt(r.Node)})
		if err != nil || a.End == 0 {
			return err
		}
		for _, m := range a.Messages {
			if err := r.Append(m.Seq, m.Command); err != nil {
				return err
			}
		}
		if err := r.SkipTo(a.End); err != nil {
			return err
		}
	}
	return nil
}

// fetch returns the first messages of a request. Those up to End that it leaves out were removed.
//
// A replica that differs answers too: it cannot be resynced without a leader, and the election waits for this
// catch-up. But it stops at the first message that it lacks, because that message may be lost rather than removed.
func (c *Comparer) fetch(r *replica, q request) (a answer, err error) {
	var differs, otherHistory bool
	c.update(func() {
		differs = r.finding != nil
		otherHistory = differs && (r.finding.doubt == forked || r.lineage.forked.Load())
	})
	if now := c.js.Replica(r.asset); otherHistory || now.Node != r.Node || now.Err != nil || !now.Running {
		return a, errNotCurrent
	}
	informed := c.raft.CommitUpTo(r.Node, q.Snapshot)
	logged, committed, _ := r.Node.Progress()
	applies := c.js.Replica(r.asset).Processed < committed
	load := r.Loader()
	for seq := range q.Spans.Without(seqset.Range(r.state().LastSeq+1, seqset.Endless)).All {
		m, err := load(seq)
		if err != nil {
			return a, err
		}
		if m == nil && differs {
			if a.End == 0 {
				return a, fmt.Errorf("it differs from the other replicas, and lacks message %d", seq)
			}
			break
		}
		if m != nil {
			command := m.Command()
			a.Messages, a.Cost = append(a.Messages, copied{seq, command}), a.Cost+int64(len(command))
		}
		a.End = seq
		if a.Cost >= fetchBytes {
			break
		}
	}
	switch {
	case r.state().LastSeq < a.End: // it was cut back meanwhile
		return a, errNotCurrent
	case a.End == 0 && informed && applies:
		return a, errors.New("it is still applying its log")
	case a.End == 0 && !informed && committed < min(logged, q.After.Commits[q.Group]):
		return a, errors.New("its log has entries that it cannot apply without a leader")
	}
	return a, nil
}
