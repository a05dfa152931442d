package model

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// mostEntries bounds the sequences of one stream. More than that come from a wrong answer.
const mostEntries = 1 << 18

// mostGenerated bounds the messages that a stream makes by itself in a short record.
const mostGenerated = 1 << 12

// entry is one sequence of a stream.
type entry struct {
	history.Message // as it is stored; Subject is "" if no client has seen it

	seq             uint64
	stored, removed Span
	cause           string // of removed.To: "a purge"
	by              *call  // that published it; nil if that is unknown, or the server did
	was             *entry // in the life before, if it must have survived
	seen            []sighting
	size            amount // in the stream's account of bytes
	time            int64  // its timestamp, if a client has seen it

	// The leader had it at held or later, so what happened before did not remove it. A replica may
	// have been faster: it may lack the entry from excused on.
	held, excused int64
	heldBy        *history.Op
	// It stays until kept, unless the entry with the sequence displacer or a later one displaces it.
	kept      int64
	displacer uint64
	limited   int64 // from when on a limit may have removed it; 0 if none may have
	crowded   bool  // that limit was reached without the messages that were due to expire
	expires   Span  // from when it is due until a timer without delay has removed it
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
	bare    bool        // the answer has no headers
	header  int         // bytes of the stored header; 0 if they are unknown
}

// see adds a sighting. It must come before [stream.findEntries].
func (s *stream) see(x sighting) { s.sightings = append(s.sightings, x) }

// entry returns the entry of a sequence, or nil.
func (s *stream) entry(seq uint64) *entry {
	if rest := s.between(seq, seq); len(rest) > 0 {
		return rest[0]
	}
	return nil
}

// between returns the entries from one sequence up to and including another.
func (s *stream) between(first, last uint64) []*entry {
	if len(s.entries) == 0 {
		return nil
	}
	base := s.entries[0].seq
	if first, last = max(first, base), min(last, base+uint64(len(s.entries))-1); first > last {
		return nil
	}
	return s.entries[first-base : last-base+1]
}

// remove notes a cause for which an entry is removed within a span. To is forever if it may stay.
func (e *entry) remove(when Span, cause string) {
	e.mayRemove(when)
	e.gone(when.To, cause)
}

// mayRemove notes something that may remove the entry within a window, and not later.
func (e *entry) mayRemove(window Span) {
	if e.mayDisplace(window, math.MaxUint64) {
		e.kept = min(e.kept, max(window.From, e.held))
	}
}

// mayDisplace notes that storing a later sequence may remove the entry. It returns false if a
// client has seen that it did not.
func (e *entry) mayDisplace(window Span, by uint64) bool {
	if e.excused = min(e.excused, window.From); window.To < e.held {
		return false
	}
	e.removed.From, e.displacer = min(e.removed.From, max(window.From, e.held)), min(e.displacer, by)
	return true
}

// gone notes a time by which the entry must have been removed.
func (e *entry) gone(by int64, cause string) {
	if by < e.removed.To {
		e.removed.To, e.cause = by, cause
	}
}

// must reports whether the entry was certainly in the stream throughout a span.
func (e *entry) must(during Span) bool { return e.stored.Before(during) && during.Before(e.removed) }

// may reports whether the entry can have been in the stream at some moment of a span.
func (e *entry) may(during Span) bool { return !during.Before(e.stored) && !e.removed.Before(during) }

// precedes reports whether the entry was certainly in the stream when a later one arrived.
func (e *entry) precedes(next *entry) bool { return e.kept > next.stored.To && e.displacer >= next.seq }

// matches reports whether a filter certainly selects the entry. The filter "" selects all.
func (e *entry) matches(filter string) bool {
	return filter == "" || filter == ">" || e.Subject != "" && history.Matches(filter, e.Subject)
}

func (e *entry) mayMatch(filter string) bool { return e.Subject == "" || e.matches(filter) }

// hasHeaders reports whether the record has those of the entry.
func (e *entry) hasHeaders() bool {
	return e.by != nil || e.was != nil || slices.ContainsFunc(e.seen, func(x sighting) bool { return !x.bare })
}

// hold notes that the leader had the entry at some moment after the invocation of an operation.
func (e *entry) hold(from int64, op *history.Op) {
	if from > e.held {
		e.held, e.heldBy = from, op
	}
}

// generates reports whether the stream may have entries that no client published to it.
func (s *stream) generates() bool {
	return s.inherits || s.configs.ever(since(0), func(c *streamConfig) bool {
		return c.Copies() || c.AllowSchedule || c.MarkerTTL > 0
	})
}

// findEntries makes an entry of each sequence, with all that acks and reads say about it.
func (s *stream) findEntries() {
	s.makeEntries()
	for _, was := range s.inherited() {
		if e := s.entry(was.seq); e != nil {
			e.was, e.Message, e.stored = was, was.Message, was.stored
		}
	}
	for _, c := range s.calls {
		s.placeAck(c)
	}
	slices.SortStableFunc(s.sightings, func(a, b sighting) int { return cmp.Compare(a.during.To, b.during.To) })
	for _, x := range s.sightings {
		s.placeSighting(x)
	}
	s.findPublishers()
	for _, r := range s.reads {
		s.placeRead(r)
	}
	s.orderEntries()
	s.findUnplaced()
	for _, e := range s.entries {
		e.size = s.sizeOf(e)
		if e.by == nil && (e.Subject == "" || s.inherits && e.was == nil) {
			e.mayRemove(since(0)) // it may be a gap, or have a past or a TTL that the record lacks
		}
	}
}

// firstSeq returns the sequence with which the stream began, or a lower one.
func (s *stream) firstSeq() uint64 {
	first := uint64(math.MaxUint64)
	for _, v := range s.configs {
		first = min(first, max(v.value.FirstSeq, 1))
	}
	return first
}

func (s *stream) makeEntries() {
	first, last := s.firstSeq(), uint64(0)
	note := func(seq uint64, op *history.Op) {
		if seq < first || seq == endless {
			return
		}
		near := s.generates() || seq < s.skipped()
		for _, v := range s.configs { // an uncertain creation may have another first_seq
			near = near || seq+1-max(v.value.FirstSeq, 1) <= mostEntries // an empty stream ends just before it
		}
		if s.demand(sequenceGap, near, []*history.Op{op}, "%v has sequence %d, far more than was published.", s, seq) {
			last = max(last, seq)
		}
	}
	for _, c := range s.calls {
		note(c.ack.Seq, c.Op)
	}
	for _, x := range s.sightings {
		note(x.seq, x.op)
	}
	for _, r := range s.reads {
		note(r.reached, r.Op)
	}
	for _, e := range s.inherited() {
		last = max(last, e.seq)
	}
	// A mirror or a purge can jump over billions of sequences, and some rules are quadratic in the entries.
	most := uint64(min(mostEntries, mostGenerated+4*len(s.h.Ops)))
	for seq := max(first, last-min(last, most)); seq <= last; seq++ {
		s.entries = append(s.entries, &entry{seq: seq, stored: since(s.alive.From), removed: never, expires: never,
			excused: forever, kept: forever, displacer: math.MaxUint64})
	}
}

func (s *stream) placeAck(c *call) {
	if c.api != apiPublish || c.ack.Seq == 0 || c.code != 0 {
		return
	}
	s.demand(sequenceOrder, c.ack.Seq >= s.firstSeq(), ops(c), "%v acknowledged sequence %d, and its first_seq is %d.",
		s, c.ack.Seq, s.firstSeq())
	e := s.entry(c.ack.Seq)
	if e == nil {
		return
	}
	e.stored.To = min(e.stored.To, c.answered)
	if c.ack.Duplicate || strings.HasPrefix(c.Wire.Get("Nats-Batch-Commit"), "eob") {
		return // the sequence is that of another message
	}
	if s.demand(sequenceReused, e.by == nil && e.was == nil, ops(e.by, c),
		"%v acknowledged two messages with sequence %d.", s, e.seq) {
		e.by, e.Message = c, c.Wire.Message
		e.Subject = s.storedSubject(c)
	}
}

// storedSubject returns the subject under which a publish is stored, or "" if that is not certain.
func (s *stream) storedSubject(c *call) string {
	subject := s.configs.at(c.From).Stores(c.Key)
	if s.configs.ever(c.window(), func(x *streamConfig) bool { return x.Stores(c.Key) != subject }) {
		return ""
	}
	return subject
}

func (s *stream) placeSighting(x sighting) {
	e := s.entry(x.seq)
	if e == nil {
		return
	}
	if x.fresh {
		e.hold(x.during.From, x.op)
	}
	switch { // a replica may be ahead of its leader, and a consumer may read from it
	case x.fresh && (e.by == nil || strings.Contains(x.op.Key, apiMsgGet)):
		e.stored.To = min(e.stored.To, x.during.To)
	case e.by == nil:
		e.stored.To = min(e.stored.To, s.settled(x.during.To))
	}
	if e.by != nil && !e.by.interpreted {
		s.compareWithPublish(e, x)
	}
	s.compareWithSightings(e, x)
	complete := func(x sighting) bool { return !x.partial && !x.bare }
	if !slices.ContainsFunc(e.seen, complete) && (complete(x) || e.by == nil) {
		e.Message = x.Message
	}
	e.Subject, e.time, e.seen = cmp.Or(e.Subject, x.Subject), cmp.Or(e.time, x.time), append(e.seen, x)
}

// placeRead takes from a read how far the stream had come, and what it held.
func (s *stream) placeRead(r *read) {
	if e := s.entry(r.reached); e != nil && r.fresh {
		e.stored.To = min(e.stored.To, r.answered)
	} else if e != nil {
		e.stored.To = min(e.stored.To, s.settled(r.during.To))
	}
	if r.state == nil || !r.fresh {
		return
	}
	if e := s.entry(r.state.Last + 1); e != nil && e.by == nil {
		e.stored.From = max(e.stored.From, min(r.From, e.stored.To))
	}
	for _, e := range s.between(r.state.First, r.state.Last) {
		if r.state.lists(e.seq) {
			e.hold(r.From, r.Op)
		}
	}
}

// orderEntries narrows the times of storing: a stream gives out its sequences in order.
func (s *stream) orderEntries() {
	var latest *entry // of the published ones so far, the one that was sent last
	for i, e := range s.entries {
		if e.by != nil && (latest == nil || e.by.Invoke > latest.by.Invoke) {
			latest, e.stored.From = e, max(e.stored.From, e.by.Invoke)
		}
		if latest != nil {
			inOrder := s.demand(sequenceOrder, latest.by.Invoke <= e.stored.To, ops(latest.by, e.by),
				"%v gave sequence %d to a message that was sent after it had stored sequence %d.", s, latest.seq, e.seq)
			if !inOrder {
				latest = nil
			}
		}
		if i > 0 {
			e.stored.From = max(e.stored.From, s.entries[i-1].stored.From)
		}
	}
	for i := len(s.entries) - 2; i >= 0; i-- {
		s.entries[i].stored.To = min(s.entries[i].stored.To, s.entries[i+1].stored.To)
	}
}

// findUnplaced finds the publishes that may fill a hole or follow the last entry, and when the
// first entry that no client knows of may follow.
func (s *stream) findUnplaced() {
	placed, end, last := map[*history.Op]bool{}, s.alive.From, s.firstSeq()-1
	var holes []*entry
	for _, e := range s.entries {
		end, last = e.stored.From, e.seq
		if e.by != nil {
			placed[e.by.Op] = true
		} else {
			holes = append(holes, e)
		}
	}
	for _, r := range s.reads {
		if r.fresh && r.state != nil && r.state.Last <= last {
			end = max(end, r.From)
		}
	}
	s.open = forever
	if s.generates() {
		s.open = end
	}
	// TCP delivers what a client wrote before an outage up to as long after it, also on a closed connection.
	// The replicas tell how many publishes came after the last read.
	candidates := slices.DeleteFunc(s.all(), func(c *call) bool {
		hasSequence := placed[c.Op] || c.effect == yes && c.ack.Seq != 0
		return c.api != apiPublish || c.effect == no || hasSequence
	})
	late := s.reportedBeyond(last)
	for _, c := range candidates {
		if c.latest >= end && late > 0 { // it explains one of them without a delay
			late--
		}
	}
	for _, c := range candidates {
		switch {
		case c.latest >= end:
			s.open = min(s.open, max(c.From, end))
		case late > 0 && c.answered == forever:
			s.open, late = min(s.open, end), late-1
		case !slices.ContainsFunc(holes, func(e *entry) bool { return e.stored.Overlaps(c.window()) }):
			continue
		}
		s.unplaced = append(s.unplaced, c)
	}
	s.judgeHoles(holes)
}

// sizeOf returns the bytes that an entry counts for. A name that was created twice may have either storage.
func (s *stream) sizeOf(e *entry) amount {
	inMemory := func(c *streamConfig) bool { return c.Storage == "memory" }
	return bounds(e.sizeIn(s.configs.ever(always, inMemory)).Least, e.sizeIn(s.configs.always(always, inMemory)).Most)
}

func (e *entry) sizeIn(memory bool) amount {
	const added, largest = 512, 1 << 23
	bytes := func(header int) int64 {
		return semantics.StoredBytes(len(e.Subject)+header+e.Padding+len(e.Data), header > 0, memory)
	}
	whole := false
	for _, x := range e.seen {
		if whole = whole || !x.partial; whole && !x.bare && (x.header > 0 || len(x.Header) == 0) {
			return bounds(bytes(x.header), bytes(x.header))
		}
	}
	switch plain := e.by != nil && !e.by.interpreted && e.Subject != ""; {
	case plain && !rewritesHeader(e.by.Wire.Message):
		return bounds(bytes(headerBytes(e.by.Wire.Header)), bytes(headerBytes(e.by.Wire.Header)))
	case plain, whole:
		return bounds(bytes(0), bytes(headerBytes(e.Header))+added)
	}
	return bounds(0, largest)
}

// headerBytes returns the length of headers on the wire.
func headerBytes(header map[string][]string) (n int) {
	for name, values := range header {
		for _, v := range values {
			n += len(name + ": " + v + "\r\n")
		}
	}
	if n == 0 {
		return 0
	}
	return n + len("NATS/1.0\r\n\r\n")
}
