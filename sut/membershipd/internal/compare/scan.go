package compare

import (
	"cmp"
	"context"
	"hash/crc32"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// This file implements the content scan, which compares the subject, headers, payload and timestamp of messages in
// the background, at no more than Config.Rate. Checks compare mainly which sequences exist, so they would miss a
// message whose contents differ.
//
// Each stream has two cursors. The recent cursor covers what this node applied around a start, a catch-up or a
// configuration update, and has priority. The pass cursor covers the whole stream and then follows new messages;
// only one node per stream runs it.
//
// The scan records no findings. It asks the outvoted replicas to check themselves, and retries the same page until
// all replicas agree on it.
//
// A check is the regular comparison of one replica with its peers (check.go), and a finding is a difference that it
// has confirmed. The scan reads a page of messages with each request, and moves on to the next stream after a turn of
// up to pagesPerTurn pages. It learns which sequences exist from a survey, in which each replica lists its sequences.

const (
	scanInterval = time.Minute // between two scans of a stream's new messages
	pagesPerTurn = 16          // pages of one stream before the scan moves to the next stream
)

// A cursor is a scan's position in a stream. The sequences in (done, goal] remain to be compared.
type cursor struct {
	done, goal uint64
	notBefore  time.Time
	// seqs holds the remaining sequences that any replica has, or nil before the first turn. One survey serves all
	// turns, because messages up to goal can only disappear. Surveying in each turn would make a pass quadratic.
	seqs seqset.Set
}

func (cur *cursor) remaining() uint64 { return cur.goal - min(cur.done, cur.goal) }

// moveTo advances the cursor to the first existing sequence at or after next.
func (cur *cursor) moveTo(next uint64) {
	if cur.seqs = cur.seqs.From(next); len(cur.seqs) == 0 {
		cur.done = cur.goal
		cur.seqs = nil
		return
	}
	cur.seqs[0].First = max(cur.seqs[0].First, next)
	cur.done = cur.seqs[0].First - 1
}

// scanState is the content scan's progress in one stream. Only the scanContents goroutine uses it.
type scanState struct {
	recent        cursor // messages applied around a start, a catch-up or a configuration update
	pass          cursor // all messages, and then the new ones
	passPlannedAt time.Time
	passEndedAt   time.Time // when the pass that began at the first message ended; zero until then
}

// scanContents runs the content scan until ctx is done, giving each stream a turn in round-robin order.
func (c *Comparer) scanContents(ctx context.Context) {
	// Go on without a pause as long as some cursor advances; scanTurn enforces the rate limit.
	for worked := false; ctx.Err() == nil && (worked || tick.Wait(ctx, pollInterval)); {
		if !c.startupDone.Load() && time.Since(c.createdAt) < responseTimeout {
			continue // the first checks have priority
		}
		worked = false
		var left uint64
		for _, r := range c.allReplicas() {
			if r.isStream() {
				c.planRecent(r)
				c.planPass(r)
				advanced := c.advanceCursor(ctx, r, &r.recent)
				if !advanced { // recent messages have priority
					advanced = c.advanceCursor(ctx, r, &r.pass)
				}
				worked = worked || advanced
				left += max(r.recent.remaining(), r.pass.remaining())
			}
		}
		c.uncomparedSeqs.Store(left)
	}
}

// planRecent extends the recent cursor over the messages that requestCheck has flagged. It waits until the replica
// has no check due or running.
func (c *Comparer) planRecent(r *replica) {
	var after *uint64
	c.withLock(func() {
		if r.checked && !r.due && !r.checking {
			after = r.rescanAfter
			r.rescanAfter = nil
		}
	})
	if after == nil {
		return
	}
	// Start after the flagged sequence, unless an unfinished cursor is still further back.
	if r.recent.remaining() == 0 || *after < r.recent.done {
		r.recent.done = *after
	}
	r.recent.goal = r.state().LastSeq
	r.recent.seqs = nil
}

// planPass gives a finished pass cursor its next goal: the new messages, or the whole stream once
// Config.FullScanInterval has elapsed since the last full pass.
func (c *Comparer) planPass(r *replica) {
	if r.pass.remaining() > 0 || time.Since(r.passPlannedAt) < min(scanInterval, c.FullScanInterval) {
		return
	}
	r.passPlannedAt = time.Now()
	// The group name's hash picks the one voter that runs the pass, which spreads the streams over the nodes.
	nodes := slices.Sorted(slices.Values(r.Node.VotingPeerNames()))
	if len(nodes) == 0 || nodes[crc32.ChecksumIEEE([]byte(r.asset.Group))%uint32(len(nodes))] != c.self {
		return
	}
	switch {
	case r.pass.goal == 0: // the first pass has not begun
	case r.passEndedAt.IsZero(): // a full pass has just ended; follow the new messages from now on
		r.passEndedAt = time.Now()
	case time.Since(r.passEndedAt) >= c.FullScanInterval: // start over
		r.pass.done = 0
		r.passEndedAt = time.Time{}
	}
	r.pass.goal = r.state().LastSeq
}

// advanceCursor runs one turn of a cursor if it is due, and reports whether the cursor moved.
func (c *Comparer) advanceCursor(ctx context.Context, r *replica, cur *cursor) bool {
	if cur.remaining() == 0 || time.Now().Before(cur.notBefore) {
		return false
	}
	before := cur.done
	wait, err := c.scanTurn(ctx, r, cur)
	if err != nil {
		c.Log.Debug("contents were not compared", "what", r.name, "error", err)
	}
	cur.notBefore = time.Now().Add(wait)
	return cur.done > before
}

// scanTurn compares up to pagesPerTurn pages, and returns how long to wait before the cursor's next turn. It
// requires a response from every replica, and advances only past messages on which all agree.
func (c *Comparer) scanTurn(ctx context.Context, r *replica, cur *cursor) (wait time.Duration, _ error) {
	briefSurvey := cur.seqs != nil // an earlier turn has listed the sequences
	comparison, err := c.beginRound(ctx, r, briefSurvey)
	if err != nil || !comparison.allResponded() {
		return maxRetryDelay, err
	}
	comparison.background = true
	if cur.seqs == nil {
		all, _, err := comparison.sequences(ctx)
		if err != nil {
			return maxRetryDelay, err
		}
		cur.seqs = all.Intersect(seqset.Range(cur.done+1, cur.goal))
	}
	// Skip the messages that every replica has removed from its front since the sequences were listed.
	first := slices.MinFunc(comparison.surveys, func(a, b response) int { return cmp.Compare(a.First, b.First) }).First
	cur.moveTo(max(first, cur.done+1))
	for pages := 0; pages < pagesPerTurn && cur.remaining() > 0; pages++ {
		began := time.Now()
		seqs := slices.Clone(cur.seqs[:min(len(cur.seqs), maxSpans)]) // one request takes at most maxSpans ranges
		next := seqs[len(seqs)-1].Last + 1
		cost, err := comparison.comparePage(ctx, &seqs)
		comparison.notifyPeers(ctx)
		// Enforce the rate limit: cost is in bytes, and Rate in bytes per second.
		await.Sleep(ctx, time.Duration(cost)*time.Second/time.Duration(c.Rate)-time.Since(began))
		// Stay at this page if the replicas differ, or if missing acks may have hidden a difference.
		if err != nil || len(comparison.disputes) > 0 || comparison.mayLackAcks {
			return maxRetryDelay, err
		}
		// comparePage leaves in seqs what did not fit into the page.
		if len(seqs) > 0 {
			next = seqs[0].First
		}
		cur.moveTo(next)
	}
	return 0, nil
}
