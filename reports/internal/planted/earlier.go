package planted

import (
	"fmt"
	"slices"
	"sort"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file plants losses during the run, of messages that need not be there at its end.

// streamOf returns that of a target or a bucket, or nil.
func (r record) streamOf(target string) *ledger.Stream {
	for _, s := range r.streams {
		if s.Target == target || s.Bucket == target {
			return s
		}
	}
	return nil
}

// mustShowEarlier reports whether a loss during the run must show, if the stream is empty at the end. Consumers
// may take each message at once, and a copy need not have got it.
func (r record) mustShowEarlier(target string) bool {
	s := r.streamOf(target)
	if s == nil || len(s.Inventories) == 0 {
		return false
	}
	return !s.Configs.Ever(semantics.Since(0), func(c *semantics.StreamConfig) bool { return c.Consumes() || c.Copies() })
}

// earlierLosses takes the newest acknowledged message out of some inventories, and lets some reads miss their key.
func (r record) earlierLosses(target, name string) (losses []Loss) {
	s := r.streamOf(target)
	if s == nil || len(s.Inventories) == 0 {
		return nil
	}
	for _, seen := range spread(r.inInventories(s, name)) {
		note := fmt.Sprintf("let %s lose sequence %d at %.1f s", name, seen.seq, float64(seen.at)/1e9)
		losses = append(losses, Loss{note, func(h *history.History) {
			dropItem(h, s.Target, seen.seq)
			dropFromInventories(h, s.Target, seen)
		}})
	}
	var reads []int
	for i := range r.Ops {
		if op := &r.Ops[i]; op.Target == s.Bucket && op.Kind == history.Get && r.acked[op.Value] != nil {
			reads = append(reads, i)
		}
	}
	for _, i := range spread(reads) {
		losses = append(losses, Loss{fmt.Sprintf("let a read of %s miss %q", name, r.Ops[i].Key), func(h *history.History) {
			h.Ops = slices.Clone(h.Ops)
			h.Ops[i].Seq, h.Ops[i].Value = 0, ""
		}})
	}
	return losses
}

// sighting is a sequence at a time.
type sighting struct {
	seq uint64
	at  int64
}

// inInventories returns for each inventory the last message that was acknowledged since the one before, if it has that.
func (r record) inInventories(s *ledger.Stream, name string) (all []sighting) {
	acks := r.acksOf(s, name)
	for _, v := range s.Inventories {
		var newest uint64
		for ; len(acks) > 0 && acks[0].at < v.Asked; acks = acks[1:] {
			newest = acks[0].seq
		}
		if newest >= max(v.First, 1) && newest <= v.Last {
			all = append(all, sighting{newest, v.Asked})
		}
	}
	return all
}

// acksOf is in the order of the record.
func (r record) acksOf(s *ledger.Stream, name string) (acks []sighting) {
	if s.App {
		for _, x := range r.Traffic {
			if x.Stream == name && x.IsAcknowledged() {
				acks = append(acks, sighting{x.Seq, x.Done})
			}
		}
		return acks
	}
	for i := range r.Ops {
		if op := &r.Ops[i]; op.Target == name && r.acked[op.Value] == op {
			acks = append(acks, sighting{op.Seq, op.Complete})
		}
	}
	return acks
}

func dropFromInventories(h *history.History, target string, lost sighting) {
	h.Inventories = slices.Clone(h.Inventories)
	for i, v := range h.Inventories {
		if v.Target == target && v.Asked >= lost.at && v.Last >= lost.seq {
			at := sort.Search(len(v.Gaps), func(k int) bool { return v.Gaps[k][0] > lost.seq })
			h.Inventories[i].Gaps = slices.Insert(slices.Clone(v.Gaps), at, [2]uint64{lost.seq, lost.seq})
		}
	}
}
