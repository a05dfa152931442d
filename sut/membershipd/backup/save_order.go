package backup

import (
	"math"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// This file makes a backup's streams fit together, although each is saved at its own instant.
//
// A message can be under way from an origin to a stream that mirrors or sources it. A work queue or an interest stream
// drops the message once it is copied. If that happens after the instant of the copying stream and before the instant
// of the origin, the backup has the message nowhere. So an origin is saved first, and the restore makes a source resume
// after what it already has (source_positions.go).
//
// A mirror cannot be told where to resume: it skips its origin's sequences up to its own last one. So a mirror is saved
// first if it can catch up after a restore. Where a saved mirror is ahead, the restored origin numbers its new messages
// after the mirror's last.

// savedAfter returns, for each stream, the streams that must be saved before it. configs has the streams of one round;
// that of a stream without a leader is empty.
func savedAfter(configs map[string]jetstream.StreamConfig) map[string][]string {
	before := map[string][]string{}
	for name, c := range configs {
		for _, o := range append(slices.Clone(c.Sources), c.Mirror) {
			if o == nil || o.External != nil {
				continue
			}
			switch originConfig, inRound := configs[o.Name]; {
			case !inRound:
			case o == c.Mirror && keepsForMirror(originConfig, c):
				before[o.Name] = append(before[o.Name], name)
			default:
				before[name] = append(before[name], o.Name)
			}
		}
	}
	return before
}

// keepsForMirror reports whether a stream is known to keep every message that its mirror would keep, for as long as it
// may take to save the mirror.
func keepsForMirror(c, mirror jetstream.StreamConfig) bool {
	evicts := c.MaxMsgs > 0 || c.MaxBytes > 0 || c.MaxAge > 0
	keepsHistory := c.MaxMsgsPerSubject <= 0 || c.MaxMsgsPerSubject == mirror.MaxMsgsPerSubject
	return c.Name != "" && c.Retention == jetstream.LimitsPolicy && !evicts && keepsHistory
}

// inOrder returns the names, each after those that before lists for it. It breaks a cycle where it meets it.
func inOrder(names []string, before map[string][]string) (sorted []string) {
	seen := map[string]bool{}
	var visit func(names []string)
	visit = func(names []string) {
		for _, name := range names {
			if !seen[name] {
				seen[name] = true
				visit(before[name])
				sorted = append(sorted, name)
			}
		}
	}
	visit(names)
	return sorted
}

// lastMirrored returns the highest sequence that a direct or indirect mirror of the named stream has among streams.
func lastMirrored(streams []Stream, name string) (last uint64) {
	for _, s := range streams {
		if m := s.config.Mirror; m != nil && !m.isExternal() && m.Name == name {
			last = max(last, s.Last, lastMirrored(streams, s.Name))
		}
	}
	return last
}

// eventualLast returns the last sequence that stream i has once the streams are restored and their mirrors have caught
// up. A mirror of a stream that is not restored has no such limit.
func eventualLast(streams []Stream, i int) (last uint64) {
	for range streams { // a chain of mirrors cannot be longer
		last = max(last, streams[i].Last)
		mirror := streams[i].config.Mirror
		if mirror == nil {
			break
		}
		if i = indexOf(streams, mirror.Name); i < 0 || mirror.isExternal() {
			return math.MaxUint64
		}
	}
	return last
}

// continuedAfter returns s with last as its last sequence, so that its next message gets a higher one.
func (s Stream) continuedAfter(last uint64) (_ Stream, err error) {
	if isEmpty := s.First == 0 || s.First > s.Last; isEmpty {
		s.First = last + 1
	}
	s.Last = last
	s.state.First, s.state.Last = s.First, s.Last
	s.meta.State, err = s.sequenceRange().set(s.meta.State)
	return s, err
}

func (s Stream) sequenceRange() fields { return fields{"first_seq": s.First, "last_seq": s.Last} }
