package planted

import (
	"fmt"
	"slices"
	"sort"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file plants losses in the middle of a run. They test streams whose messages may legitimately be gone by the
// end, for example because of a limit or a purge. Such a loss shows only in a read that misses its key, or in an
// inventory: a list of the sequences that the stream leader held at one moment.
//
// To plant a [Loss] is to edit the recorded history as if the server had lost a message. If none of the run's claims
// (its checks) then fails, the claims have a blind spot.

// streamOf returns the stream with the given target or bucket name, or nil.
func (r indexedHistory) streamOf(target string) *ledger.Stream {
	for _, s := range r.streams {
		if s.Target == target || s.Bucket == target {
			return s
		}
	}
	return nil
}

// mustDetectMidRunLoss reports whether the claims must detect a mid-run loss even if the stream is empty at the
// end. That requires inventories. It also excludes streams from which an ack may remove a message at once, and
// streams with a mirror or sources, which may never have received the message.
func (r indexedHistory) mustDetectMidRunLoss(target string) bool {
	s := r.streamOf(target)
	if s == nil || len(s.Inventories) == 0 {
		return false
	}
	excluded := func(c *semantics.StreamConfig) bool { return c.RemovesOnAck() || c.HasMirrorOrSources() }
	return !s.Configs.Ever(semantics.Since(0), excluded)
}

// midRunLosses returns losses that remove a recently acked message from the inventories, and losses that make a
// bucket read miss its key. target is the history's name for the stream, and name is the user's.
func (r indexedHistory) midRunLosses(target, name string) (losses []Loss) {
	s := r.streamOf(target)
	if s == nil || len(s.Inventories) == 0 {
		return nil
	}
	for _, acked := range sample(r.inventoriedAcks(s, name)) {
		note := fmt.Sprintf("let %s lose sequence %d at %.1f s", name, acked.seq, float64(acked.at)/1e9)
		losses = append(losses, Loss{note, func(h *history.History) {
			dropItem(h, s.Target, acked.seq)
			dropFromInventories(h, s.Target, acked)
		}})
	}
	var reads []int
	for i := range r.Ops {
		// Select the reads that returned an acked write. r.acked maps each written value to that write.
		if op := &r.Ops[i]; op.Target == s.Bucket && op.Kind == history.Get && r.acked[op.Value] != nil {
			reads = append(reads, i)
		}
	}
	for _, i := range sample(reads) {
		losses = append(losses, Loss{fmt.Sprintf("let a read of %s miss %q", name, r.Ops[i].Key), func(h *history.History) {
			h.Ops = slices.Clone(h.Ops)
			h.Ops[i].Seq, h.Ops[i].Value = 0, "" // "not found"
		}})
	}
	return losses
}

// timedSeq is a stream sequence and a time at which the stream had it.
type timedSeq struct {
	seq uint64
	at  int64
}

// inventoriedAcks returns, for each inventory, the last message that was acked since the previous inventory,
// together with the time at which the inventory was requested. It skips a message outside the inventory's range.
func (r indexedHistory) inventoriedAcks(s *ledger.Stream, name string) (found []timedSeq) {
	acks := r.acksOf(s, name)
	for _, inv := range s.Inventories {
		requestedAt := inv.Asked
		var newest uint64
		for ; len(acks) > 0 && acks[0].at < requestedAt; acks = acks[1:] {
			newest = acks[0].seq
		}
		// newest is 0 if nothing was acked since the previous inventory.
		if newest >= max(inv.First, 1) && newest <= inv.Last {
			found = append(found, timedSeq{newest, requestedAt})
		}
	}
	return found
}

// acksOf returns the sequences and ack times of the stream's acked writes, in history order.
func (r indexedHistory) acksOf(s *ledger.Stream, name string) (acks []timedSeq) {
	if s.App { // written by the user's application, whose publishes are recorded as traffic
		for _, x := range r.Traffic {
			if x.Stream == name && x.IsAcknowledged() {
				acks = append(acks, timedSeq{x.Seq, x.Done})
			}
		}
		return acks
	}
	for i := range r.Ops {
		if op := &r.Ops[i]; op.Target == name && r.acked[op.Value] == op {
			acks = append(acks, timedSeq{op.Seq, op.Complete})
		}
	}
	return acks
}

// dropFromInventories adds a gap at lost.seq to target's inventories from lost.at onwards.
func dropFromInventories(h *history.History, target string, lost timedSeq) {
	h.Inventories = slices.Clone(h.Inventories)
	for i, inv := range h.Inventories {
		if inv.Target == target && inv.Asked >= lost.at && inv.Last >= lost.seq {
			// Gaps is a sorted list of inclusive ranges of missing sequences.
			at := sort.Search(len(inv.Gaps), func(k int) bool { return inv.Gaps[k][0] > lost.seq })
			h.Inventories[i].Gaps = slices.Insert(slices.Clone(inv.Gaps), at, [2]uint64{lost.seq, lost.seq})
		}
	}
}
