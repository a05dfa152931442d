package compare

import (
	"cmp"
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
	listed     seqset.Set // by one survey for all turns: up to goal, messages can only go
}

func (k *cursor) left() uint64 { return k.goal - min(k.done, k.goal) }

// moveTo passes the sequences before next, and the gap that follows.
func (k *cursor) moveTo(next uint64) {
	if k.listed = k.listed.From(next); len(k.listed) == 0 {
		k.done, k.listed = k.goal, nil
		return
	}
	k.listed[0].First = max(k.listed[0].First, next)
	k.done = k.listed[0].First - 1
}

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
	r.recent.goal, r.recent.listed = r.state().LastSeq, nil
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
	o, err := c.begin(ctx, r, k.listed != nil)
	if err != nil || o.voters < o.size {
		return maxRetry, err
	}
	o.gently = true
	if k.listed == nil {
		all, _, err := o.sequences(ctx)
		if err != nil {
			return maxRetry, err
		}
		k.listed = all.Within(seqset.Range(k.done+1, k.goal))
	}
	first := slices.MinFunc(o.surveys, func(a, b answer) int { return cmp.Compare(a.First, b.First) }).First
	k.moveTo(max(first, k.done+1))
	for pages := 0; pages < pagesInTurn && k.left() > 0; pages++ {
		began, at := time.Now(), slices.Clone(k.listed[:min(len(k.listed), maxSpans)])
		next := at[len(at)-1].Last + 1
		cost, err := o.page(ctx, &at)
		o.tell(ctx)
		await.Sleep(ctx, time.Duration(cost)*time.Second/time.Duration(c.Rate)-time.Since(began))
		if err != nil || len(o.disputes) > 0 || o.partial {
			return maxRetry, err
		}
		if len(at) > 0 {
			next = at[0].First
		}
		k.moveTo(next)
	}
	return 0, nil
}
