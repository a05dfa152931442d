package promise

import (
	"cmp"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// Releases up to 0.4.0 compared the replicas' files for fewer kinds of stream. This file keeps their
// rules, so that a run stored by one of those releases still yields the claims that it made.
//
// A node reports a replica's state through its monitoring endpoint (history.SourceJsz), and the harness reads the
// replica's message block files (history.SourceBlocks). A description is a stream's final configuration, and its group
// is the stream's name in those records. Times and ages are in nanoseconds.

// wasOnlyReported reports whether those releases compared only the state that the nodes reported
// for the stream, and not its files.
func (d description) wasOnlyReported(h *history.History) bool {
	agesOut := d.MaxAge > 0 && d.MaxAge < h.End()
	buffers := d.Mirror != nil && d.filesEndEarly(h.Replicas)
	return d.removesOnAck() || d.TTL || agesOut || buffers
}

// filesEndEarly reports whether some node's undamaged files end before the last sequence that the
// node reported. The remaining messages were only in its memory and its Raft log.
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

// expiredDuringRead reports whether a message was due to expire around the time when the nodes
// reported their state. The nodes are queried one after another, so their answers may then differ.
func (c *claimBuilder) expiredDuringRead(s *stream, d description) bool {
	const readingTime = 2 * time.Second
	var readAt int64
	for _, r := range c.h.Replicas {
		if r.Target == d.group && r.Msgs > 0 && r.Source == history.SourceJsz {
			readAt = r.At
		}
	}
	return readAt > 0 && slices.ContainsFunc(c.h.Ops, func(op history.Op) bool {
		published := op.Target == s.Target && op.Kind == history.Publish
		lifetime := cmp.Or(op.TTL, d.MaxAge)
		expired := lifetime > 0 && time.Duration(op.Invoke+lifetime-readAt).Abs() < readingTime
		return expired && (published || len(s.origins) > 0)
	})
}
