package ledger

import (
	"cmp"
	"iter"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file derives the earliest time at which max_msgs, max_bytes or max_msgs_per_subject may have
// removed each message.
//
// It replays the stream and assumes that it was as full as possible: each message arrives as early
// as it can, is as large as it can be, and stays until it is certainly gone. Sequences that no
// client saw take up room too. For example, with a max_msgs of 2, sequence 1 may be gone as soon as
// the publish of sequence 3 was sent. Overestimating the contents can hide a loss, but cannot
// report a false one.

const (
	// maxAddedBytes is an upper bound on the bytes that a source or a transform adds to a message.
	maxAddedBytes = 160
	// unknownMessageBytes is the size assumed for a message of unknown size: the default
	// max_payload.
	unknownMessageBytes = 1 << 20
)

// applyLimit records when max_msgs or max_bytes may have removed each entry.
func (s *Stream) applyLimit(l semantics.Limit, why Reason) {
	if !s.Configs.Ever(since(0), l.On) {
		return
	}
	log, entries := s.limitLog(l)
	for k, v := range s.Configs.since(0) {
		if !l.On(v.config) {
			continue
		}
		room := s.roomUntil(l, l.Of(v.config), func(*Entry) string { return "" })
		for i, t := range displaced(log, l.Of(v.config)) {
			if e := entries[i]; e != nil && !e.olderSurvived && t <= s.displacesUntil(l, k) {
				e.mayRemove(max(t, v.From, room[e]), why)
			}
		}
		finalUsage := int64(s.Last.Msgs)
		if l.Bytes {
			finalUsage = int64(s.Last.Bytes)
		}
		for _, e := range s.Entries {
			if e.Seq == 0 && e.Link != nil && l.Refuses(v.config) && finalUsage+s.weight(l, e.bytes) > l.Of(v.config) {
				e.mayRemove(v.From, why) // a full copy with discard "new" may never have stored it
			}
		}
	}
}

// displacesUntil returns until when the limit of configuration k may remove messages, or -1 for
// never. A limit that rejects new messages removes old ones only while an update that lowers it
// takes effect.
func (s *Stream) displacesUntil(l semantics.Limit, k int) int64 {
	switch v := s.Configs[k]; {
	case !l.Refuses(v.config):
		return v.To
	case k == 0:
		return -1
	}
	return s.Configs[k-1].To
}

// displaced yields the index of each message in log that a limit may have removed, with the
// earliest time of the removal.
func displaced(log []semantics.Held, limit int64) iter.Seq2[int, int64] {
	return func(yield func(int, int64) bool) {
		next := 0
		for newest, oldest := range semantics.Overflows(log, limit) {
			for ; next < oldest; next++ {
				if !yield(next, log[newest].From) {
					return
				}
			}
		}
	}
}

// limitLog returns the messages that count towards a limit, and a parallel slice of their entries.
// Each run of unseen sequences is one element with a nil entry. Entries without a sequence weigh
// nothing, because the unseen sequences already account for them.
func (s *Stream) limitLog(l semantics.Limit) (log []semantics.Held, entries []*Entry) {
	largest := 0
	for _, e := range s.Entries {
		largest = max(largest, cmp.Or(e.bytes, unknownMessageBytes))
	}
	if s.MayHold(history.Foreign) {
		largest = max(largest, unknownMessageBytes)
	}
	var stored int64
	log, entries = make([]semantics.Held, 0, len(s.Entries)), make([]*Entry, 0, len(s.Entries))
	for i, e := range s.Entries {
		weight, gap := int64(0), e.unseenAfter
		if e.Seq != 0 {
			stored, weight = max(stored, e.From), s.weight(l, e.bytes)
		}
		log, entries = append(log, semantics.Held{Span: span(stored, e.goneBy), Weight: weight}), append(entries, e)
		if i+1 < len(s.Entries) {
			gap -= s.Entries[i+1].unseenAfter
		}
		if gap > 0 {
			log = append(log, semantics.Held{Span: since(stored), Weight: gap * s.weight(l, largest)})
			entries = append(entries, nil)
		}
	}
	return log, entries
}

// weight returns an upper bound on what a message of the given size counts towards a limit.
func (s *Stream) weight(l semantics.Limit, bytes int) int64 {
	if !l.Bytes {
		return 1
	}
	return semantics.StoredBytes(cmp.Or(bytes, unknownMessageBytes), true, s.Configs.Latest().Storage == "memory")
}

// applySubjectLimit records when max_msgs_per_subject may have removed each entry.
func (s *Stream) applySubjectLimit() {
	l := semantics.MaxPerSubject
	if !s.Configs.Ever(since(0), l.On) {
		return
	}
	bySubject := map[string][]*Entry{}
	for _, e := range s.Entries {
		bySubject[e.Subject] = append(bySubject[e.Subject], e)
	}
	for k, v := range s.Configs.since(0) {
		if !l.On(v.config) {
			continue
		}
		room := s.roomUntil(l, l.Of(v.config), func(e *Entry) string { return e.Subject })
		for _, entries := range bySubject {
			for e, t := range s.superseded(entries, bySubject[""], v.config) {
				switch {
				case e.Seq == 0 && l.Refuses(v.config): // the stream may have rejected it
					e.mayRemove(v.From, PerSubject)
				case t > s.displacesUntil(l, k):
				case k > 0:
					e.mayRemove(max(t, v.From, room[e]), PerSubject)
				default:
					e.mayRemoveBySubjectLimit(max(t, room[e]), PerSubject)
				}
			}
		}
	}
}

// superseded yields each entry of one subject with the earliest time at which enough newer messages
// may have existed for max_msgs_per_subject to remove it. Any entry in unknownSubject may be among
// those messages. It also updates the entries' goneBy and replacedBy.
func (s *Stream) superseded(entries, unknownSubject []*Entry, c *streamConfig) iter.Seq2[*Entry, int64] {
	return func(yield func(*Entry, int64) bool) {
		var placed, unplaced []*Entry
		for _, e := range entries {
			if e.Seq == 0 {
				unplaced = append(unplaced, e)
			} else {
				placed = append(placed, e)
			}
		}
		overflowAt := fullAt(placed, c.MaxPerSubject-int64(len(unplaced)+len(unknownSubject)))
		// If something else can remove newer messages first, they need not displace an older one.
		onlyLimitRemoves := len(s.Configs) == 1 && !c.Consumes() && !c.AllowTTL && !c.NewPerSubject && len(s.purged) == 0
		// Other writers' messages may have been removed already, or have come too late for the
		// read-back.
		mayHaveUnseenWrites := s.Shared && (c.Consumes() || c.AllowTTL || s.Drain.Last > s.Last.Last)
		newer := placed
		for _, e := range entries {
			if e.Seq != 0 {
				newer = newer[1:]
			}
			n := c.MaxPerSubject
			if onlyLimitRemoves && e.Seq != 0 && e.Subject != "" && n <= int64(len(newer)) {
				e.goneBy = min(e.goneBy, newer[n-1].To)
			}
			if e.Seq != 0 && n <= int64(len(newer)) {
				e.replacedBy = newer[n-1].To
			}
			t := nthStoredFrom(newer, n)
			// Messages with an unknown sequence or subject may have filled some of the n slots
			// sooner.
			hidden := mayFollow(e, unplaced, t, min(n, e.unseenAfter)) + mayFollow(e, unknownSubject, t, n)
			switch {
			case e.Subject == "":
				t = e.From
			case mayHaveUnseenWrites && e.unseenAfter > 0:
				t = min(nthStoredFrom(newer, n-hidden), max(nthStoredFrom(newer, n-hidden-e.unseenAfter), e.unseenFrom))
			case e.Seq == 0:
				t = nthStoredFrom(newer, n-hidden)
			default:
				t = max(nthStoredFrom(newer, n-hidden), overflowAt[len(placed)-len(newer)-1])
			}
			if !yield(e, t) {
				return
			}
		}
	}
}

// fullAt returns, for each entry, the earliest time at which it and the newer entries may have
// exceeded room messages.
func fullAt(entries []*Entry, room int64) []int64 {
	log, times, stored := make([]semantics.Held, len(entries)), make([]int64, len(entries)), int64(0)
	for i, e := range entries {
		stored = max(stored, e.From)
		log[i], times[i] = semantics.Held{Span: span(stored, e.goneBy), Weight: 1}, forever
	}
	for i, t := range displaced(log, max(room, 0)) {
		times[i] = t
	}
	return times
}

// nthStoredFrom returns the earliest time at which the first n entries can have been stored.
func nthStoredFrom(entries []*Entry, n int64) int64 {
	switch {
	case n < 1:
		return 0
	case n > int64(len(entries)):
		return forever
	}
	return entries[n-1].From
}

// mayFollow counts the entries in others that may have been stored after e and before the given
// time. It stops counting at most.
func mayFollow(e *Entry, others []*Entry, before, most int64) (n int64) {
	for i := len(others) - 1; i >= 0 && n < most; i-- { // the last ones most likely follow
		o := others[i]
		if o.Link != nil && o.Link == e.Link && 0 <= o.Rank && o.Rank < e.Rank { // a link preserves the origin's order
			continue
		}
		arrivedEarlier := o.Link == nil && o.Op != nil && o.Op.Complete+semantics.LateArrival <= e.From
		if o != e && o.From < before && !arrivedEarlier {
			n++
		}
	}
	return n
}
