package compare

import (
	"context"
	"hash/crc32"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	contentsInterval = time.Minute // between two comparisons of a stream's new messages
	pagesInTurn      = 16          // of one stream
)

// cursor moves through a stream: the sequences after done and up to goal are left.
type cursor struct {
	done, goal uint64
	notBefore  time.Time
}

func (k *cursor) left() uint64 { return k.goal - min(k.done, k.goal) }

// contents is how far a stream's messages are compared. Only walk uses it.
type contents struct {
	recent  cursor // what this node has applied around a start, a catch-up or an edit
	pass    cursor // all messages, and then the new ones; one node does that for its group
	planned time.Time
	passed  time.Time // when the pass from the first message was over
}

// walk compares contents at a bounded rate, until ctx ends.
func (c *Comparer) walk(ctx context.Context) {
	for worked := false; ctx.Err() == nil && (worked || tick.Wait(ctx, lookInterval)); {
		if !c.started.Load() && time.Since(c.since) < answerLimit {
			continue // the start comes first
		}
		worked = false
		var left uint64
		for _, r := range c.all() {
			if r.stream == nil {
				c.planRecent(r)
				c.planPass(r)
				advanced := c.advance(ctx, r, &r.recent)
				if !advanced { // recent messages come first
					advanced = c.advance(ctx, r, &r.pass)
				}
				worked = worked || advanced
				left += max(r.recent.left(), r.pass.left())
			}
		}
		c.uncompared.Store(left)
	}
}

func (c *Comparer) planRecent(r *replica) {
	var after *uint64
	c.update(func() {
		if r.checked && !r.due && !r.busy {
			after, r.unsureAfter = r.unsureAfter, nil
		}
	})
	if after == nil {
		return
	}
	if r.recent.left() == 0 || *after < r.recent.done {
		r.recent.done = *after
	}
	r.recent.goal = r.state().LastSeq
}

func (c *Comparer) planPass(r *replica) {
	if r.pass.left() > 0 || time.Since(r.planned) < min(contentsInterval, c.Interval) {
		return
	}
	r.planned = time.Now()
	nodes := slices.Sorted(slices.Values(r.Node.VotingPeerNames()))
	if len(nodes) == 0 || nodes[crc32.ChecksumIEEE([]byte(r.asset.Group))%uint32(len(nodes))] != c.self {
		return
	}
	switch {
	case r.pass.goal == 0:
	case r.passed.IsZero():
		r.passed = time.Now()
	case time.Since(r.passed) >= c.Interval:
		r.pass.done, r.passed = 0, time.Time{}
	}
	r.pass.goal = r.state().LastSeq
}

// advance reports whether the cursor has moved. It passes only messages that all replicas agree on.
func (c *Comparer) advance(ctx context.Context, r *replica, k *cursor) bool {
	if k.left() == 0 || time.Now().Before(k.notBefore) {
		return false
	}
	before := k.done
	wait, err := c.turn(ctx, r, k)
	if err != nil {
		c.Log.Debug("contents were not compared", "what", r.name, "error", err)
	}
	k.notBefore = time.Now().Add(wait)
	return k.done > before
}

func (c *Comparer) turn(ctx context.Context, r *replica, k *cursor) (wait time.Duration, _ error) {
	o, err := c.begin(ctx, r)
	if err != nil || o.voters < o.size {
		return maxRetry, err
	}
	o.gently = true
	at, _, err := o.sequences(ctx)
	if err != nil {
		return maxRetry, err
	}
	at = at.Within(seqset.Range(k.done+1, k.goal))
	for pages := 0; len(at) > 0; pages++ {
		k.done = at[0].First - 1
		if pages == pagesInTurn {
			return 0, nil
		}
		began := time.Now()
		cost, err := o.page(ctx, &at)
		o.tell(ctx)
		await.Sleep(ctx, time.Duration(cost)*time.Second/time.Duration(c.Rate)-time.Since(began))
		if err != nil || len(o.disputes) > 0 || o.partial {
			return maxRetry, err
		}
	}
	k.done = k.goal
	return 0, nil
}
