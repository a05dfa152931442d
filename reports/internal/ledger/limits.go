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
// It replays the stream and assumes that it was as full as possible: each message arrives as early as it can, is as
// large as it can be, and stays until it is certainly gone. Sequences that no client saw take up room too. For example,
// with a max_msgs of 2, sequence 1 may be gone as soon as the publish of sequence 3 was sent. Overestimating the
// contents can hide a loss, but cannot report a false one.
//
// An [Entry] is one message. It was stored at some time in the span Stored, and was certainly removed by goneBy. Its
// Seq is 0 if no client saw where it was stored. It is a copy (IsCopy) if it came from another stream, the origin, over
// a link, which is a mirror or source setting.
//
// The time of a configuration update is uncertain too, so each version of the configuration has a span in which it may
// have applied, and the spans overlap. Each version is replayed separately. The results go to Entry.allowRemovalFrom,
// which keeps the earliest time of any removal.

const (
	// maxAddedBytes is an upper bound on the bytes that a source or a transform adds to a message.
	maxAddedBytes = 160
	// unknownMessageBytes is the size assumed for a message of unknown size: the default
	// max_payload.
	unknownMessageBytes = 1 << 20
)

// applyLimit records when max_msgs or max_bytes may have removed each entry.
func (s *Stream) applyLimit(limit semantics.Limit, why Reason) {
	if !s.Configs.Ever(wholeRun, limit.IsSet) {
		return
	}
	log, entries := s.limitLog(limit)
	for k, version := range s.Configs.since(0) {
		if !limit.IsSet(version.config) {
			continue
		}
		oneGroup := func(*Entry) string { return "" }
		fitsUntil := s.copiesFitUntil(limit, limit.Value(version.config), oneGroup)
		for i, displacedAt := range possibleEvictions(log, limit.Value(version.config)) {
			// A limit removes the oldest message first, so it did not remove e if an older message outlasted the run.
			if e := entries[i]; e != nil && !e.olderSurvived && displacedAt <= s.evictsUntil(limit, k) {
				// The stream must have been full while this limit applied. A mirrored or sourced message must also
				// have been displaced in its origin's order (fitsUntil).
				e.allowRemovalFrom(max(displacedAt, version.From, fitsUntil[e]), why)
			}
		}
		s.allowRefusedCopies(limit, version, why)
	}
}

// allowRefusedCopies excuses the mirrored or sourced messages that no client saw, and that did not fit into the stream
// at the end. A full stream with the discard policy "new" may never have stored them.
func (s *Stream) allowRefusedCopies(limit semantics.Limit, v version[streamConfig], why Reason) {
	if !limit.Refuses(v.config) { // discard "old"
		return
	}
	finalUsage := int64(s.Final.Msgs)
	if limit.Bytes {
		finalUsage = int64(s.Final.Bytes)
	}
	for _, e := range s.Entries {
		if e.Seq == 0 && e.IsCopy() && finalUsage+s.weight(limit, e.bytes) > limit.Value(v.config) {
			e.allowRemovalFrom(v.From, why)
		}
	}
}

// evictsUntil returns until when the limit of configuration k may remove messages, or -1 for
// never. A limit that rejects new messages removes old ones only while an update that lowers it
// takes effect.
func (s *Stream) evictsUntil(limit semantics.Limit, k int) int64 {
	switch version := s.Configs[k]; {
	case !limit.Refuses(version.config): // discard "old"
		return version.To
	case k == 0: // no update has lowered the initial limit
		return -1
	}
	return s.Configs[k-1].To // the update has taken effect once the previous version has certainly ended
}

// possibleEvictions yields the index of each message in log that a limit may have removed, with the
// earliest time of the removal.
func possibleEvictions(log []semantics.Held, limit int64) iter.Seq2[int, int64] {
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
func (s *Stream) limitLog(limit semantics.Limit) (log []semantics.Held, entries []*Entry) {
	// An unseen message is assumed to be as large as the largest message.
	largest := 0
	for _, e := range s.Entries {
		largest = max(largest, cmp.Or(e.bytes, unknownMessageBytes))
	}
	if s.MayHold(history.Foreign) { // messages that the history does not have
		largest = max(largest, unknownMessageBytes)
	}
	var storedFrom int64 // a message cannot be stored before those with lower sequences
	log = make([]semantics.Held, 0, len(s.Entries))
	entries = make([]*Entry, 0, len(s.Entries))
	for i, e := range s.Entries {
		var weight int64
		gap := e.laterUnseenCount // all later sequences that no client saw
		if e.Seq != 0 {
			storedFrom = max(storedFrom, e.Stored.From)
			weight = s.weight(limit, e.bytes)
		}
		log = append(log, semantics.Held{Span: span(storedFrom, e.goneBy), Weight: weight})
		entries = append(entries, e)
		if i+1 < len(s.Entries) {
			gap -= s.Entries[i+1].laterUnseenCount // leaves the unseen sequences directly after e
		}
		if gap > 0 {
			log = append(log, semantics.Held{Span: since(storedFrom), Weight: gap * s.weight(limit, largest)})
			entries = append(entries, nil)
		}
	}
	return log, entries
}

// weight returns an upper bound on what a message of the given size counts towards a limit.
func (s *Stream) weight(limit semantics.Limit, bytes int) int64 {
	if !limit.Bytes {
		return 1
	}
	const withHeaders = true // the larger case
	return semantics.StoredBytes(cmp.Or(bytes, unknownMessageBytes), withHeaders, s.Configs.Latest().Storage == "memory")
}

// applySubjectLimit records when max_msgs_per_subject may have removed each entry.
func (s *Stream) applySubjectLimit() {
	limit := semantics.MaxPerSubject
	if !s.Configs.Ever(wholeRun, limit.IsSet) {
		return
	}
	bySubject := map[string][]*Entry{}
	for _, e := range s.Entries {
		bySubject[e.Subject] = append(bySubject[e.Subject], e) // "" collects the entries whose subject is unknown
	}
	for k, version := range s.Configs.since(0) {
		if !limit.IsSet(version.config) {
			continue
		}
		fitsUntil := s.copiesFitUntil(limit, limit.Value(version.config), func(e *Entry) string { return e.Subject })
		for _, entries := range bySubject {
			for e, displacedAt := range s.superseded(entries, bySubject[""], version.config) {
				switch {
				case e.Seq == 0 && limit.Refuses(version.config): // the stream may have rejected it
					e.allowRemovalFrom(version.From, PerSubject)
				case displacedAt > s.evictsUntil(limit, k): // by then this configuration removes nothing
				case k > 0: // an update set the limit
					e.allowRemovalFrom(max(displacedAt, version.From, fitsUntil[e]), PerSubject)
				default:
					// For a KV bucket, the initial limit is the history length. The KV checkers allow for that themselves, and
					// read Entry.TrimmableAt. Unlike allowRemovalFrom, lowerKeptUntil leaves that field alone.
					e.lowerKeptUntil(max(displacedAt, fitsUntil[e]), PerSubject)
				}
			}
		}
	}
}

// superseded yields each entry of one subject with the earliest time at which enough newer messages
// may have existed for max_msgs_per_subject to remove it. Any entry in unknownSubject may be among
// those messages. It also updates the entries' goneBy and supersededAt.
//
// For example, with a limit of 2 and the subject's sequences 3, 8 and 9, sequence 3 may be gone once 9 may
// have been stored. If another publish to the subject timed out, it may be gone once 8 may have been.
func (s *Stream) superseded(entries, unknownSubject []*Entry, c *streamConfig) iter.Seq2[*Entry, int64] {
	return func(yield func(*Entry, int64) bool) {
		var withSeq, withoutSeq []*Entry
		for _, e := range entries {
			if e.Seq == 0 {
				withoutSeq = append(withoutSeq, e)
			} else {
				withSeq = append(withSeq, e)
			}
		}
		// Assume that every entry with an unknown sequence or subject takes up one of the subject's slots.
		overflowAt := overflowTimes(withSeq, c.MaxPerSubject-int64(len(withoutSeq)+len(unknownSubject)))
		// If something else can remove newer messages first, they need not displace an older one.
		onlyLimitRemoves := len(s.Configs) == 1 && len(s.purges) == 0 &&
			!c.RemovesOnAck() && !c.AllowTTL && !c.NewPerSubject
		// A Shared stream may have writers that the history lacks. Their messages may have been removed already, or have
		// come too late for the read-back, the harness's read of the whole stream at the end of the run.
		mayHaveUnseenWrites := s.Shared && (c.RemovesOnAck() || c.AllowTTL || s.ReadBack.Last > s.Final.Last)
		newer := withSeq // the entries of withSeq that follow e
		for _, e := range entries {
			if e.Seq != 0 {
				newer = newer[1:]
			}
			limit := c.MaxPerSubject
			if e.Seq != 0 && limit <= int64(len(newer)) { // limit newer messages have certainly been stored
				e.supersededAt = newer[limit-1].Stored.To
				if onlyLimitRemoves && e.Subject != "" {
					e.goneBy = min(e.goneBy, e.supersededAt)
				}
			}
			displacedAt := nthStoredFrom(newer, limit)
			// Messages with an unknown sequence or subject may have filled some of the subject's slots sooner.
			// Each of them lowers by one the number of entries in newer that it takes to displace e.
			maybeNewer := countPossiblyLater(e, withoutSeq, displacedAt, min(limit, e.laterUnseenCount)) +
				countPossiblyLater(e, unknownSubject, displacedAt, limit)
			switch {
			case e.Subject == "":
				displacedAt = e.Stored.From // any message may have had its subject
			case mayHaveUnseenWrites && e.laterUnseenCount > 0:
				// Every unseen sequence may have had this subject too, but none existed before unseenFrom.
				withUnseen := max(nthStoredFrom(newer, limit-maybeNewer-e.laterUnseenCount), e.unseenFrom)
				displacedAt = min(nthStoredFrom(newer, limit-maybeNewer), withUnseen)
			case e.Seq == 0:
				displacedAt = nthStoredFrom(newer, limit-maybeNewer)
			default:
				// The newer messages must also have been in the stream together, which overflowAt accounts for.
				index := len(withSeq) - len(newer) - 1 // of e in withSeq
				displacedAt = max(nthStoredFrom(newer, limit-maybeNewer), overflowAt[index])
			}
			if !yield(e, displacedAt) {
				return
			}
		}
	}
}

// overflowTimes returns, for each entry, the earliest time at which it and the newer entries may have
// exceeded room messages.
func overflowTimes(entries []*Entry, room int64) []int64 {
	log := make([]semantics.Held, len(entries))
	times := make([]int64, len(entries))
	var storedFrom int64
	for i, e := range entries {
		storedFrom = max(storedFrom, e.Stored.From)
		log[i] = semantics.Held{Span: span(storedFrom, e.goneBy), Weight: 1}
		times[i] = forever
	}
	for i, t := range possibleEvictions(log, max(room, 0)) {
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
	return entries[n-1].Stored.From
}

// countPossiblyLater counts the entries in others that may have been stored after e and before the given
// time. The result is capped at atMost.
func countPossiblyLater(e *Entry, others []*Entry, before, atMost int64) (n int64) {
	for i := len(others) - 1; i >= 0 && n < atMost; i-- { // the last ones most likely follow
		o := others[i]
		// A link preserves the origin's order.
		if o.IsCopy() && o.Link == e.Link && 0 <= o.OriginIndex && o.OriginIndex < e.OriginIndex {
			continue
		}
		// A publish, even one without a response, is assumed to be stored within LateArrival of its end, or never.
		arrivedEarlier := !o.IsCopy() && o.Publish != nil && o.Publish.Complete+semantics.LateArrival <= e.Stored.From
		if o != e && o.Stored.From < before && !arrivedEarlier {
			n++
		}
	}
	return n
}
