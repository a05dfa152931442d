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

// A log has forked if it has committed entries that its leader lacks. A quorum has then lost them, as when its
// data directories were replaced by older copies. nats-server lets such a follower ignore its leader, and says nothing.

// lineage is what a member knows of that.
type lineage struct {
	forked atomic.Bool
	sound  atomic.Uint64 // the term whose leader has all its committed entries
}

// trace asks the leader once in each term, and each time while the log has forked. It leaves out logs in memory:
// package calls empties those.
func (c *Comparer) trace(ctx context.Context, node server.RaftNode, l *lineage) bool {
	s, known := c.raft.Status(node)
	if node.Leader() {
		l.forked.Store(false)
	}
	if !known || s.InMemory || s.State != server.Follower || s.Leader == "" || s.Term == l.sound.Load() {
		return l.forked.Load()
	}
	ctx, cancel := context.WithTimeout(ctx, confirmAfter)
	defer cancel()
	a, err := c.ask(ctx, s.Leader, request{Verb: bound,
		Follower: seam.Follower{Group: node.Group(), Term: s.Term, Last: s.Last()}})
	if err == nil && a.Bound != nil {
		l.forked.Store(a.Bound.Index < s.Commit || s.Commit == s.LastIndex && s.Commit > 0 && a.Bound.Term < s.LastTerm)
		if !l.forked.Load() {
			l.sound.Store(s.Term)
		}
	}
	return l.forked.Load()
}

// traceMeta does that for the meta group, until ctx ends.
func (c *Comparer) traceMeta(ctx context.Context) {
	for tick.Wait(ctx, lookInterval) {
		was, meta := c.meta.forked.Load(), seam.MetaNode(c.Server)
		if meta == nil {
			continue
		}
		if forked := c.trace(ctx, meta, &c.meta); forked != was {
			c.Changed()
		}
	}
}

const metaForked = "the meta group has two histories, and this node misses changes of streams: stop it, " +
	"move its data directory away, and start it again"

var errForked = errors.New("the replica's log has forked")

// rejoin empties a replica whose log has forked, so that it copies its leader. If messages would go, it waits for
// the operator.
func (c *Comparer) rejoin(ctx context.Context, r *replica) error {
	var known *finding
	var overruled bool
	c.update(func() { known, overruled = r.finding, r.overruled })
	if known != nil && known.doubt == forked && r.keptInDoubt && !overruled {
		return errForked
	}
	f := &finding{what: "in its Raft log", waits: "it is being healed", fenced: true, decided: true}
	surplus, err := c.beyondLeader(ctx, r)
	if err != nil {
		f.waits = err.Error()
	}
	if len(surplus) > 0 {
		f.what = inMessages(surplus)
	}
	if len(surplus) > 0 && !overruled {
		f.doubt, f.waits = forked, r.advice(forked)
	} else if !c.Heal {
		f.waits = halted
	}
	c.setFinding(r, f)
	if err != nil {
		return err
	}
	if err := c.keepInDoubt(r, surplus); err != nil || f.doubt != certain || !c.Heal {
		return cmp.Or(err, errForked)
	}
	s, _ := c.raft.Status(r.Node)
	if err := c.dropIndexes(r); err != nil {
		return err
	}
	done, err := c.raft.StartAfresh(r.Member, s)
	if done && r.stream == nil {
		c.Emptied(r.Machine())
	}
	if done {
		c.Log.Warn("this node gives up its own history of a replica, and copies the leader", "what", r.name)
		r.lineage.forked.Store(false)
		c.noteReplaced(r)
	}
	return cmp.Or(err, errForked)
}

// beyondLeader returns the messages of a replica that its leader lacks, however far each has applied its log.
func (c *Comparer) beyondLeader(ctx context.Context, r *replica) (surplus seqset.Set, _ error) {
	if r.stream != nil || r.expendable() {
		return nil, nil
	}
	at, err := seqset.InStore(r.Store())
	for err == nil && len(at) > 0 {
		q := request{Verb: read, Group: r.asset.Group, Spans: at[:min(len(at), maxSpans)],
			After: moment{Time: time.Now().UnixNano()}}
		own, errOwn := c.read(r, q)
		leader, errLeader := c.ask(ctx, r.Node.GroupLeader(), q)
		err = errors.Join(errOwn, errLeader)
		for i := range min(len(own.Sums), len(leader.Sums)) / sumSize {
			if seq := at.Pop(); own.sum(i) >= acked && own.sum(i) != leader.sum(i) {
				surplus.Add(seq, seq)
			}
		}
	}
	return surplus, err
}

// expendable is true of the bucket that each node writes anew every second.
func (r *replica) expendable() bool {
	return r.asset.Account == streams.AccountControl && r.asset.Stream == streams.BucketStream(streams.BucketNodes)
}
