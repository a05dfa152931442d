package ledger

import (
	"cmp"
	"iter"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

const (
	// sourceBytes is more than a source or a transform adds to a message.
	sourceBytes = 160
	// anyBytes stands for the size of a message that the record lacks. It is the usual max_payload.
	anyBytes = 1 << 20
)

// limit lets max_msgs or max_bytes remove the oldest messages, whenever the stream may have been full.
func (s *Stream) limit(l semantics.Limit, why Reason) {
	if !s.Configs.Ever(since(0), l.On) {
		return
	}
	log, entries := s.log(l)
	for k, v := range s.Configs.since(0) {
		if !l.On(v.config) {
			continue
		}
		room := s.roomUntil(l, l.Of(v.config), func(*Entry) string { return "" })
		for i, t := range displaced(log, l.Of(v.config)) {
			if e := entries[i]; e != nil && !e.outlasted && t <= s.displacesUntil(l, k) {
				e.trim(max(t, v.From, room[e]), why)
			}
		}
		has := int64(s.Last.Msgs)
		if l.Bytes {
			has = int64(s.Last.Bytes)
		}
		for _, e := range s.Entries {
			if e.Seq == 0 && e.Link != nil && l.Refuses(v.config) && has+s.weight(l, e.bytes) > l.Of(v.config) {
				e.trim(v.From, why) // a full copy refuses it
			}
		}
	}
}

// displacesUntil returns until when the limit of the k-th configuration removes messages. One that
// refuses new messages does so only when an edit lowers it.
func (s *Stream) displacesUntil(l semantics.Limit, k int) int64 {
	switch v := s.Configs[k]; {
	case !l.Refuses(v.config):
		return v.To
	case k == 0:
		return -1
	}
	return s.Configs[k-1].To
}

// displaced yields the messages of a log that a limit may have removed, each with the earliest time.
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

// log returns what counts towards a limit, with its entries. Sequences that no client saw have none,
// and weigh for the entries without a sequence.
func (s *Stream) log(l semantics.Limit) (log []semantics.Held, entries []*Entry) {
	largest := 0
	for _, e := range s.Entries {
		largest = max(largest, cmp.Or(e.bytes, anyBytes))
	}
	if s.MayHold(history.Foreign) {
		largest = max(largest, anyBytes)
	}
	var stored int64
	log, entries = make([]semantics.Held, 0, len(s.Entries)), make([]*Entry, 0, len(s.Entries))
	for i, e := range s.Entries {
		weight, gap := int64(0), e.unseen
		if e.Seq != 0 {
			stored, weight = max(stored, e.From), s.weight(l, e.bytes)
		}
		log, entries = append(log, semantics.Held{Span: span(stored, e.gone), Weight: weight}), append(entries, e)
		if i+1 < len(s.Entries) {
			gap -= s.Entries[i+1].unseen
		}
		if gap > 0 {
			log = append(log, semantics.Held{Span: since(stored), Weight: gap * s.weight(l, largest)})
			entries = append(entries, nil)
		}
	}
	return log, entries
}

// weight is the most that a message of some bytes counts towards a limit.
func (s *Stream) weight(l semantics.Limit, bytes int) int64 {
	if !l.Bytes {
		return 1
	}
	return semantics.StoredBytes(cmp.Or(bytes, anyBytes), true, s.Configs.Latest().Storage == "memory")
}

// limitSubjects lets max_msgs_per_subject remove the oldest messages of each subject.
func (s *Stream) limitSubjects() {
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
				case e.Seq == 0 && l.Refuses(v.config): // a copy refuses it
					e.trim(v.From, PerSubject)
				case t > s.displacesUntil(l, k):
				case k > 0:
					e.trim(max(t, v.From, room[e]), PerSubject)
				default:
					e.keepUntil(max(t, room[e]), PerSubject)
				}
			}
		}
	}
}

// superseded yields for the entries of one subject the earliest time at which so many later ones may
// have been there that the limit removed them. nameless are the entries whose subject is unknown.
func (s *Stream) superseded(entries, nameless []*Entry, c *streamConfig) iter.Seq2[*Entry, int64] {
	return func(yield func(*Entry, int64) bool) {
		var placed, unplaced []*Entry
		for _, e := range entries {
			if e.Seq == 0 {
				unplaced = append(unplaced, e)
			} else {
				placed = append(placed, e)
			}
		}
		full := fullAt(placed, c.MaxPerSubject-int64(len(unplaced)+len(nameless)))
		// Only then does each later message stay until its turn.
		steady := len(s.Configs) == 1 && !c.Consumes() && !c.AllowTTL && !c.NewPerSubject && len(s.purged) == 0
		// Messages of other writers may be gone, or too late for the read-back.
		traceless := s.Shared && (c.Consumes() || c.AllowTTL || s.Drain.Last > s.Last.Last)
		newer := placed
		for _, e := range entries {
			if e.Seq != 0 {
				newer = newer[1:]
			}
			n := c.MaxPerSubject
			if steady && e.Seq != 0 && e.Subject != "" && n <= int64(len(newer)) {
				e.gone = min(e.gone, newer[n-1].To)
			}
			if e.Seq != 0 && n <= int64(len(newer)) {
				e.replaced = newer[n-1].To
			}
			t := nth(newer, n)
			hidden := mayFollow(e, unplaced, t, min(n, e.unseen)) + mayFollow(e, nameless, t, n)
			switch {
			case e.Subject == "":
				t = e.From
			case traceless && e.unseen > 0:
				t = min(nth(newer, n-hidden), max(nth(newer, n-hidden-e.unseen), e.unseenFrom))
			case e.Seq == 0:
				t = nth(newer, n-hidden)
			default:
				t = max(nth(newer, n-hidden), full[len(placed)-len(newer)-1])
			}
			if !yield(e, t) {
				return
			}
		}
	}
}

// fullAt returns for each entry the earliest time at which it did not fit beside the newer ones.
func fullAt(entries []*Entry, room int64) []int64 {
	log, times, stored := make([]semantics.Held, len(entries)), make([]int64, len(entries)), int64(0)
	for i, e := range entries {
		stored = max(stored, e.From)
		log[i], times[i] = semantics.Held{Span: span(stored, e.gone), Weight: 1}, forever
	}
	for i, t := range displaced(log, max(room, 0)) {
		times[i] = t
	}
	return times
}

// nth returns the earliest time at which n of some entries were stored.
func nth(entries []*Entry, n int64) int64 {
	switch {
	case n < 1:
		return 0
	case n > int64(len(entries)):
		return forever
	}
	return entries[n-1].From
}

// mayFollow counts, up to most, the entries that may have been stored after e and before a time.
func mayFollow(e *Entry, others []*Entry, before, most int64) (n int64) {
	for i := len(others) - 1; i >= 0 && n < most; i-- { // the last ones most likely follow
		o := others[i]
		if o.Link != nil && o.Link == e.Link && 0 <= o.Rank && o.Rank < e.Rank { // a link keeps the order
			continue
		}
		arrivedEarlier := o.Link == nil && o.Op != nil && o.Op.Complete+semantics.LateArrival <= e.From
		if o != e && o.From < before && !arrivedEarlier {
			n++
		}
	}
	return n
}
