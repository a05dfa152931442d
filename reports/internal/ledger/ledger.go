// Package ledger says what the configurations of a run's streams and consumers promise about each
// message.
//
//	descriptions, operator actions ──> versions of each configuration ─┐
//	publishes, origins, deliveries, read-back ──> entries ─────────────┼─> kept until, owed to, copied
//	faults ──> troubled times ─────────────────────────────────────────┘
//
// Clients see neither the moment at which a change takes effect, nor every outcome. So the ledger
// demands only what holds in every execution that fits the record.
//
// Package model judges the wire of clients that make every request themselves. This record has neither
// the wire nor all clients, and its streams may have a million messages.
package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Ledger is the streams of one record.
type Ledger struct {
	History *history.History
	Streams map[string]*Stream // by target
	faults  []history.FaultRun
	trouble semantics.Trouble
	full    bool  // the record lacks some of the application's traffic
	appEnd  int64 // when the application stopped; 0 for none

	answered map[history.Change]bool // of the application, which may rely on a change once it has the answer
}

// Stream is one stream of a [Ledger].
type Stream struct {
	*Ledger
	history.Use

	Target      string
	First, Last Description
	changes     []history.Change // of the stream, without purges
	purged      purgeIndex
	ofConsumers map[string][]history.Change
	Configs     timeline[streamConfig]
	Consumers   map[string]*Consumer
	Inventories []history.Inventory

	loaded  bool
	err     error // why there are no entries
	Drain   history.Drain
	Items   []history.Item // that were read back
	Entries []*Entry       // in the order of the stream; those without a sequence are in that of their origin
	ByValue map[string][]*Entry
	bySeq   map[placement]*Entry
	atSeq   map[uint64][]*Entry // see storedAt
	Writes  []*history.Op       // the attempts to store a message
	Links   []*Link

	Rollbacks []Rollback
}

// Description is that of a stream at one time.
type Description struct {
	history.Metadata
	At int64
}

// New finds the streams that the record describes with their use. They have no entries yet.
func New(h *history.History) *Ledger {
	l := &Ledger{History: h, Streams: map[string]*Stream{}, faults: history.Faults(h), trouble: semantics.TroubleOf(h)}
	for i := range h.Events {
		d, ok := h.Events[i].Metadata()
		if !ok || d.Use == nil {
			continue
		}
		o := Description{d, h.Events[i].At}
		if l.Streams[d.Target] == nil {
			l.Streams[d.Target] = &Stream{Ledger: l, Use: *d.Use, Target: d.Target, First: o}
		}
		l.Streams[d.Target].Last = o
	}
	for _, v := range h.Inventories {
		if s := l.Streams[v.Target]; s != nil {
			s.Inventories = append(s.Inventories, v)
		}
	}
	l.answered = map[history.Change]bool{}
	var byApp []history.Change
	for _, x := range h.Traffic {
		switch {
		case x.Kind == history.AppFull:
			l.full = true
		case x.Kind == history.AppEnd:
			l.appEnd = x.At
		case x.Change != nil:
			byApp, l.answered[*x.Change] = append(byApp, *x.Change), true
		}
	}
	changes := inOrder(history.Changes(h), byApp)
	for _, s := range l.Streams {
		s.follow(without(changes, func(c history.Change) bool { return !s.IsTargetOf(c) }))
	}
	return l
}

// IsTargetOf reports whether a change is of this stream, or of one of its consumers.
func (s *Stream) IsTargetOf(c history.Change) bool {
	for _, o := range s.Streams {
		if o != s && o.App == s.App && o.IsNamed(c.Stream, c.Account) && o.IsIn(c.Domain) {
			return false
		}
	}
	return s.IsNamed(c.Stream, c.Account)
}

// inOrder merges changes by the time at which they ended.
func inOrder(a, b []history.Change) []history.Change {
	all := slices.Concat(a, b)
	slices.SortStableFunc(all, func(a, b history.Change) int { return cmp.Compare(max(a.From, a.To), max(b.From, b.To)) })
	return all
}

// follow makes the timelines of the stream and of its consumers.
func (s *Stream) follow(changes []history.Change) {
	s.purged, s.ofConsumers, s.Consumers = purgeIndex{}, map[string][]history.Change{}, map[string]*Consumer{}
	for _, c := range changes {
		switch {
		case c.Consumer != "":
			s.ofConsumers[c.Consumer] = append(s.ofConsumers[c.Consumer], c)
		case c.Kind == history.ChangePurged:
			s.purged.add(c)
		default:
			s.changes = append(s.changes, c)
		}
	}
	first := s.First.Config
	if s.App && len(s.changes) > 0 { // it was described only at the end
		first = cmp.Or(s.changes[0].Before, s.changes[0].After, first)
	}
	s.Configs.replace(Span{}, parseStream(first))
	for _, c := range s.changes {
		if c.After != "" || c.Kind == history.ChangeDeleted {
			s.Configs.replace(s.effect(c), parseStream(c.After))
		}
	}
	for _, name := range s.Read {
		s.consumer(name)
	}
	for _, c := range slices.Concat(s.First.Consumers, s.Last.Consumers) {
		s.consumer(c.Name)
	}
}

// effect is the time in which a change took effect. A node under a fault learns of it later.
func (l *Ledger) effect(c history.Change) Span {
	if !c.Seen {
		return since(c.From)
	}
	if l.answered[c] {
		return span(c.From, c.To)
	}
	to := c.To + semantics.ChangeSpreads
	for _, f := range l.faults {
		if f.Healing > 0 && f.Decided <= c.To && c.From <= f.Until() {
			to = max(to, semantics.Recovered(l.History, f.Until()))
		}
	}
	return span(c.From, to)
}

// prompt reports whether a change took effect, and no fault can have held it up.
func (l *Ledger) prompt(c history.Change) bool { return l.effect(c).To <= c.To+semantics.ChangeSpreads }

// Troubled reports whether a fault, an operator action or their aftermath overlaps a span.
func (l *Ledger) Troubled(during Span) bool { return l.trouble.Overlap(during) }

// after reports whether a moment of the record is certainly after a time of day, for the nodes too.
func (l *Ledger) after(t int64, wall time.Time) bool {
	return wall.IsZero() || l.History.Start.Add(time.Duration(t-semantics.StartTimeSlack)).After(wall)
}

// before reports whether a moment of the record is certainly before a time of day, for the nodes too.
func (l *Ledger) before(t int64, wall time.Time) bool {
	return !wall.IsZero() && l.trouble.Clocks.To == 0 &&
		l.History.Start.Add(time.Duration(t+semantics.StartTimeSlack)).Before(wall)
}

// resets are the deletions and the rollbacks of the stream. It gives out sequences again after each.
func (s *Stream) resets() []history.Change {
	all := without(s.changes, func(c history.Change) bool { return c.Kind != history.ChangeDeleted })
	for _, r := range s.Rollbacks {
		all = inOrder(all, []history.Change{{From: r.To, To: r.To, Seen: true}})
	}
	return all
}

// restoredAfter returns the first restore of the stream after a time.
func (s *Stream) restoredAfter(t int64) (history.Change, bool) {
	i := slices.IndexFunc(s.changes, func(c history.Change) bool { return c.Kind == history.ChangeRestored && c.To >= t })
	if i < 0 {
		return history.Change{}, false
	}
	return s.changes[i], true
}

// Exists reports whether the stream was there at the end.
func (s *Stream) Exists() bool { return s.Last.Status != history.StreamAbsent }

// vanished reports whether the stream was gone at the end, and no operator action explains that.
func (s *Stream) vanished() bool {
	return !s.Exists() && s.Configs.Always(since(s.Last.At), AnyConfig)
}

// Removes reports whether a configuration or a change of the stream can remove messages.
func (s *Stream) Removes() bool {
	return len(s.purged)+len(s.resets()) > 0 || s.Configs.Ever(since(0), func(c *streamConfig) bool {
		return c.Consumes() || c.AllowTTL || c.AllowRollup || max(c.MaxMsgs, c.MaxBytes, c.MaxPerSubject, c.MaxAge) > 0
	})
}

// RemovesUnasked reports whether messages could leave the stream without a publish, by a time. A mirror
// writes the gaps of its origin as it would a removal.
func (s *Stream) RemovesUnasked(by int64) bool {
	return s.Configs.Ever(since(0), func(c *streamConfig) bool {
		reachesMaxAge := c.MaxAge > 0 && s.trouble.Expires(0, c.MaxAge) < by
		return c.Consumes() || c.AllowTTL || c.Mirror != nil || reachesMaxAge
	})
}
