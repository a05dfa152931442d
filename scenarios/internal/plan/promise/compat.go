package promise

import (
	"cmp"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// Releases up to 0.4.0 compared fewer replicas. This file has their rules, for the runs that they stored.

// wasOnlyReported reports whether the stream's files were left out.
func (d description) wasOnlyReported(h *history.History) bool {
	agesOut := d.Age > 0 && d.Age < h.End()
	buffers := d.Mirror != nil && d.filesEndEarly(h.Replicas)
	return d.consumes() || d.TTL || agesOut || buffers
}

// filesEndEarly reports whether a node had the end of the stream only in memory and in its Raft log.
func (d description) filesEndEarly(replicas []history.Replica) bool {
	reported := map[string]uint64{}
	for _, r := range replicas {
		if r.Target == d.group && r.Source == history.SourceJsz {
			reported[r.Node] = r.Last
		}
	}
	return slices.ContainsFunc(replicas, func(r history.Replica) bool {
		soundFiles := r.Source == history.SourceBlocks && r.Err == "" && r.Damaged == 0
		return r.Target == d.group && soundFiles && r.Last < reported[r.Node]
	})
}

// expiredDuringRead reports whether messages expired while the nodes were asked, one after the other.
func (c *claims) expiredDuringRead(s *stream, d description) bool {
	const readingTime = 2 * time.Second
	var readAt int64
	for _, r := range c.h.Replicas {
		if r.Target == d.group && r.Msgs > 0 && r.Source == history.SourceJsz {
			readAt = r.At
		}
	}
	return readAt > 0 && slices.ContainsFunc(c.h.Ops, func(op history.Op) bool {
		published := op.Target == s.Target && op.Kind == history.Publish
		life := cmp.Or(op.TTL, d.Age)
		expired := life > 0 && time.Duration(op.Invoke+life-readAt).Abs() < readingTime
		return expired && (published || len(s.origins) > 0)
	})
}
