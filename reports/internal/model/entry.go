package model

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// entry is one sequence of a stream.
type entry struct {
	history.Message // as it is stored; Subject is "" if no client has seen it

	seq             uint64
	stored, removed Span
	cause           string // of removed.To: "a purge"
	by              *call  // that published it; nil if that is unknown, or the server did
	seen            []sighting
}

// sighting is a stored message that a client got.
type sighting struct {
	history.Message // Subject is the stored one; Header may have more than what is stored

	seq     uint64
	op      *history.Op // that got it
	during  Span        // the node that answered had it at some moment of this span
	time    int64       // its timestamp in ns since 1970; 0 if the answer has none
	fresh   bool        // the only leader answered, so a removal before during.From is a violation
	partial bool        // the answer has no payload
}

// see adds a sighting. It must come before [stream.findEntries].
func (s *stream) see(x sighting) { s.sightings = append(s.sightings, x) }

// entry returns the entry of a sequence, or nil.
func (s *stream) entry(seq uint64) *entry {
	if len(s.entries) == 0 || seq < s.entries[0].seq || seq-s.entries[0].seq >= uint64(len(s.entries)) {
		return nil
	}
	return s.entries[seq-s.entries[0].seq]
}

// remove notes a cause for which an entry is removed within a span. To is forever if it may stay.
func (e *entry) remove(when Span, cause string) {
	if when.To < e.removed.To {
		e.cause = cause
	}
	e.removed = e.removed.first(when)
}

// must reports whether the entry was certainly in the stream throughout a span.
func (e *entry) must(during Span) bool { return e.stored.before(during) && during.before(e.removed) }

// may reports whether the entry can have been in the stream at some moment of a span.
func (e *entry) may(during Span) bool { return !during.before(e.stored) && !e.removed.before(during) }

// findEntries makes an entry of each sequence.
func (s *stream) findEntries() {
	s.unplaced = slices.Clone(s.calls)
}
