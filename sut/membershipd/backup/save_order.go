package backup

import (
	"slices"
	"time"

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
			case o == c.Mirror && mirrorComesFirst(originConfig, c):
				before[o.Name] = append(before[o.Name], name)
			default:
				before[name] = append(before[name], withMirrored(configs, o.Name)...)
			}
		}
	}
	return before
}

// withMirrored returns the named stream, and the streams of this round that it mirrors directly or indirectly. A stream
// that copies a mirror must come after all of them, because the restored mirror cannot get what they have evicted.
func withMirrored(configs map[string]jetstream.StreamConfig, name string) []string {
	chain := []string{name}
	for m := configs[name].Mirror; m != nil && m.External == nil; m = configs[m.Name].Mirror {
		if _, inRound := configs[m.Name]; !inRound || slices.Contains(chain, m.Name) {
			break
		}
		chain = append(chain, m.Name)
	}
	return chain
}

// longestSave is how long we assume that it takes at most to save a mirror.
const longestSave = 24 * time.Hour

// mirrorComesFirst reports whether a mirror is saved before its origin, which has the configuration c.
func mirrorComesFirst(c, mirror jetstream.StreamConfig) bool {
	if c.Name == "" || c.Retention != jetstream.LimitsPolicy {
		return false
	}
	// The origin must keep every message that the mirror would keep, until the mirror is saved.
	evicts := c.Discard == jetstream.DiscardOld &&
		(isTighter(c.MaxMsgs, mirror.MaxMsgs) || isTighter(c.MaxBytes, mirror.MaxBytes))
	expires := c.MaxAge < longestSave && isTighter(c.MaxAge, mirror.MaxAge)
	return !evicts && !expires && !isTighter(c.MaxMsgsPerSubject, mirror.MaxMsgsPerSubject)
}

// isTighter reports whether a limit allows less than another. A limit that is not positive allows everything.
func isTighter[T ~int64](limit, other T) bool { return limit > 0 && (other <= 0 || limit < other) }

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
