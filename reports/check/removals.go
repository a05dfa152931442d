package check

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/unibus/unibus/reports/history"
)

const (
	// clockSlack is how much the clocks of the harness and of nodes may differ without a fault.
	clockSlack = int64(100 * time.Millisecond)
	// lateArrival is how long after its timeout a publish is taken to arrive at the latest, where the
	// record shows nothing else of it.
	lateArrival = int64(30 * time.Second)
	// recordBytes is more than the bytes that a store and its sources add to a message.
	recordBytes, sourceBytes = 40, 160
)

// findRemovals sets how long each entry is certainly kept. What consumers remove is left to
// [streamModel.mustHold].
func (s *streamModel) findRemovals() {
	logs := map[int]*epochLog{}
	for _, e := range s.entries {
		if logs[e.epoch] == nil {
			logs[e.epoch] = &epochLog{bySubject: map[string][]*entry{}, unplaced: map[string][]*entry{}}
		}
		logs[e.epoch].add(e)
	}
	resets := s.resets()
	if l := logs[len(resets)]; l != nil {
		l.last = s.rb.drain.Last
	}
	for _, e := range s.entries {
		e.kept = s.operatorRemoves(e)
		for _, v := range s.configs {
			if v.config == nil || v.To < e.From {
				continue
			}
			t := min(s.expires(v.config, e), s.displaces(v.config, e, logs[e.epoch]))
			if e.epoch < len(resets) && (s.room(v.config) > 0 || v.config.MaxPerSubject > 0) {
				t = min(t, resets[e.epoch].From) // after a restore, messages of another epoch displace it
			}
			if t <= v.To {
				e.kept = min(e.kept, max(t, v.From))
			}
		}
	}
}

// operatorRemoves returns the earliest time at which an operator action may have removed an entry.
func (s *streamModel) operatorRemoves(e *entry) int64 {
	for _, c := range s.changes {
		if c.Kind != history.ChangePurged && c.Kind != history.ChangeDeleted || s.effect(c).To < e.From {
			continue
		}
		if c.Kind == history.ChangePurged {
			if c.Removes(cmp.Or(e.seq, max(e.floor, c.FirstSeq)), e.subject) {
				return c.From
			}
			continue
		}
		back, restored := s.restoredAfter(c.To)
		inBackup := restored && back.Seen && e.To < back.BackupAt && back.BackupAt < c.From
		copiedAgain := e.origin != nil && e.origin.present && s.exists()
		if !inBackup && !copiedAgain {
			return c.From
		}
	}
	return forever
}

// expires returns the earliest time at which an entry may expire.
func (s *streamModel) expires(c *streamConfig, e *entry) int64 {
	least, _ := life(c, e.ttl)
	if least == forever {
		return forever
	}
	t := later(e.From-clockSlack, least)
	if s.clocks.To > 0 && e.From <= s.clocks.To {
		t = min(t, max(e.From, s.clocks.From))
	}
	return t
}

// room returns how many messages certainly fit into the stream; 0 for all.
func (s *streamModel) room(c *streamConfig) uint64 {
	room := uint64(max(c.MaxMsgs, 0))
	if c.MaxBytes <= 0 {
		return room
	}
	size := cmp.Or(s.largest, 1<<20) + recordBytes
	if len(s.links) > 0 || c.Transform != nil {
		size += sourceBytes
	}
	if s.mayHold(history.Foreign) { // other clients' messages may be larger
		size = max(size, 1<<20)
	}
	fit := max(uint64(c.MaxBytes)/uint64(size), 1)
	return min(cmp.Or(room, fit), fit)
}

// displaces returns the earliest time at which later messages may have displaced an entry.
func (s *streamModel) displaces(c *streamConfig, e *entry, l *epochLog) int64 {
	t, room := int64(forever), s.room(c)
	edited := len(s.configs) > 1 // a lower limit removes messages whatever the discard policy is
	switch {
	case room == 0:
	case c.Discard != discardNew || edited:
		t = l.reached(e.floor + room)
	case e.seq == 0 && s.last.Msgs >= room: // a full copy refuses it
		t = e.From
	}
	if c.MaxPerSubject > 0 && (!c.NewPerSubject || edited || e.seq == 0) {
		if e.subject == "" || c.NewPerSubject && e.seq == 0 || s.Shared && c.Consumes() {
			return e.From
		}
		t = min(t, l.superseded(e, int(c.MaxPerSubject)))
	}
	return max(t, e.From)
}

// epochLog is the entries of a stream between two deletions.
type epochLog struct {
	seqs      []uint64 // that clients saw, ascending
	notBefore []int64  // for each, the earliest time at which it was given out
	last      uint64   // the last sequence; 0 if it is unknown

	bySubject map[string][]*entry // those with a sequence, in order
	unplaced  map[string][]*entry // the others
}

func (l *epochLog) add(e *entry) {
	if e.seq == 0 {
		l.unplaced[e.subject] = append(l.unplaced[e.subject], e)
		return
	}
	t := e.From
	if n := len(l.seqs); n > 0 {
		t = max(t, l.notBefore[n-1])
	}
	l.seqs, l.notBefore = append(l.seqs, e.seq), append(l.notBefore, t)
	l.bySubject[e.subject] = append(l.bySubject[e.subject], e)
}

// reached returns the earliest time at which the stream may have given out a sequence.
func (l *epochLog) reached(seq uint64) int64 {
	if l.last != 0 && seq > l.last {
		return forever
	}
	n := sort.Search(len(l.seqs), func(i int) bool { return l.seqs[i] > seq })
	if n == 0 {
		return 0
	}
	return l.notBefore[n-1]
}

// superseded returns the earliest time at which n later messages may have had an entry's subject.
func (l *epochLog) superseded(e *entry, n int) int64 {
	same := l.bySubject[e.subject]
	same = same[sort.Search(len(same), func(i int) bool { return same[i].seq > e.floor }):]
	nth := func(n int) int64 {
		switch {
		case n < 1:
			return e.From
		case n > len(same):
			return forever
		}
		return same[n-1].From
	}
	t, hidden := nth(n), 0
	for _, others := range [][]*entry{l.unplaced[e.subject], l.unplaced[""], l.bySubject[""]} {
		for i := 0; i < len(others) && hidden < n; i++ {
			if o := others[i]; o != e && o.From < t && (o.link != nil || o.op == nil || o.op.Complete+lateArrival > e.From) {
				hidden++
			}
		}
	}
	return nth(n - hidden)
}

// mustHold reports whether an entry must have been read back.
func (s *streamModel) mustHold(e *entry) bool {
	return e.sure && e.kept > s.rb.drain.At && (s.exists() || s.vanished()) && !s.mayBeConsumed(e)
}

// keepsAll reports whether the stream may have removed nothing.
func (s *streamModel) keepsAll() bool {
	return !s.configs.ever(since(0), (*streamConfig).Consumes) && len(s.resets()) == 0 &&
		!slices.ContainsFunc(s.entries, func(e *entry) bool { return e.kept <= s.rb.drain.At })
}

// mayBeConsumed reports whether interest or work-queue retention may have removed an entry.
func (s *streamModel) mayBeConsumed(e *entry) bool {
	during := since(e.From)
	if !s.configs.ever(during, (*streamConfig).Consumes) {
		return false
	}
	taken := s.Shared || s.configs.ever(during, func(c *streamConfig) bool { return c.Retention == interest })
	for _, c := range s.consumers {
		if c.holdsBack(e) {
			return false
		}
		taken = taken || c.mayHaveAcked(e)
	}
	return taken || s.copiedAway(e.subject)
}
