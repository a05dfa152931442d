package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file finds the streams of a history, the recording of a test run, and builds the timeline of each
// stream's configurations. entries.go then adds the messages.
//
// A stream is written either by test clients, which belong to the harness, or by the application, which is the
// user's program and is known only from its recorded traffic. The history refers to a stream by a target: its name,
// qualified if another account or domain has the same name.
//
// A change (a creation, update, purge, deletion or restore) does not reach all nodes at one instant. So each
// configuration takes effect within a span, and a checker must accept both the old and the new one during that
// span.

// Ledger holds the streams of one history.
type Ledger struct {
	History          *history.History
	Streams          map[string]*Stream // by target
	faults           []history.FaultRun
	unstable         semantics.Instability // clock faults, and the periods in which a deposed leader may respond
	trafficTruncated bool                  // the history reached its size limit and lacks later application traffic
	appStoppedAt     int64                 // 0 if the history has no such event

	// confirmedToApp has the changes that the application made. It may rely on them as soon as it
	// has the response.
	confirmedToApp map[history.Change]bool
}

// Stream is one stream of a [Ledger].
type Stream struct {
	*Ledger
	// Use says who used the stream. App is set if its messages come from the application's traffic, Shared if
	// the history lacks some writers or readers, and Read names the consumers that only test clients read.
	history.Use

	Target          string
	Initial, Final  Description      // the first and last descriptions in the history
	changes         []history.Change // changes to the stream itself, except purges
	purges          purgeIndex
	consumerChanges map[string][]history.Change
	Configs         timeline[streamConfig]
	Consumers       map[string]*Consumer
	Inventories     []history.Inventory

	// The remaining fields are mostly set by Load. The read-back is the read of the whole stream at the end of the run.
	loaded        bool
	err           error          // the result of Load
	ReadBack      history.Drain  // summary of the read-back
	ReadBackItems []history.Item // the messages that were read back, by sequence
	Entries       []*Entry       // in stream order; copied entries without a sequence are in origin order
	ByValue       map[string][]*Entry
	byValueAndSeq map[valueAndSeq]*Entry
	bySeq         map[uint64][]*Entry // built on first use by entryWithSeqAt
	Writes        []*history.Op       // every attempt to store a message, including retries
	Links         []*Link             // the stream's mirror configuration or sources

	Rollbacks []Rollback // the times at which the stream lost acked sequences and assigned them again
}

// Description is a stream's metadata as recorded at time At.
type Description struct {
	history.Metadata
	At int64
}

// New returns a ledger of the streams whose [history.Use] the history records. The streams have no
// entries until [Stream.Load] is called.
func New(h *history.History) *Ledger {
	l := &Ledger{History: h, Streams: map[string]*Stream{}, faults: history.Faults(h),
		unstable: semantics.InstabilityOf(h)}
	for i := range h.Events {
		d, ok := h.Events[i].Metadata()
		if !ok || d.Use == nil {
			continue
		}
		described := Description{Metadata: d, At: h.Events[i].At}
		if l.Streams[d.Target] == nil {
			l.Streams[d.Target] = &Stream{Ledger: l, Use: *d.Use, Target: d.Target, Initial: described}
		}
		l.Streams[d.Target].Final = described
	}
	for _, v := range h.Inventories {
		if s := l.Streams[v.Target]; s != nil {
			s.Inventories = append(s.Inventories, v)
		}
	}
	l.confirmedToApp = map[history.Change]bool{}
	var byApp []history.Change
	for _, x := range h.Traffic {
		switch {
		case x.Kind == history.AppFull:
			l.trafficTruncated = true
		case x.Kind == history.AppEnd:
			l.appStoppedAt = x.At
		case x.Change != nil:
			byApp = append(byApp, *x.Change)
			l.confirmedToApp[*x.Change] = true
		}
	}
	changes := mergeChanges(history.Changes(h), byApp)
	for _, s := range l.Streams {
		s.buildTimeline(without(changes, func(c history.Change) bool { return !s.IsTargetOf(c) }))
	}
	for _, s := range l.Streams { // a second pass, because a consumer depends on the timelines of other streams
		s.findConsumers()
	}
	return l
}

// IsTargetOf reports whether a change applies to this stream or one of its consumers. If streams in
// several domains have the same name, a stream in the change's domain takes precedence.
func (s *Stream) IsTargetOf(c history.Change) bool {
	for _, o := range s.Streams {
		if o != s && o.App == s.App && o.IsNamed(c.Stream, c.Account) && o.IsIn(c.Domain) {
			return false
		}
	}
	return s.IsNamed(c.Stream, c.Account)
}

// mergeChanges merges changes by the time at which they ended.
func mergeChanges(a, b []history.Change) []history.Change {
	all := slices.Concat(a, b)
	slices.SortStableFunc(all, func(a, b history.Change) int { return cmp.Compare(max(a.From, a.To), max(b.From, b.To)) })
	return all
}

// buildTimeline indexes the stream's changes, and builds the timeline of its configurations.
func (s *Stream) buildTimeline(changes []history.Change) {
	s.purges = purgeIndex{}
	s.consumerChanges = map[string][]history.Change{}
	s.Consumers = map[string]*Consumer{}
	for _, c := range changes {
		switch {
		case c.Consumer != "":
			s.consumerChanges[c.Consumer] = append(s.consumerChanges[c.Consumer], c)
		case c.Kind == history.ChangePurged:
			s.purges.add(c)
		default:
			s.changes = append(s.changes, c)
		}
	}
	first := s.Initial.Config
	if s.App && len(s.changes) > 0 { // an application's stream is described only at the end
		// Start from the configuration before the first change or, if that is a creation, from the one it set.
		first = cmp.Or(s.changes[0].Before, s.changes[0].After, first)
	}
	s.Configs.replace(Span{}, parseStream(first))
	for _, c := range s.changes {
		if c.After != "" || c.Kind == history.ChangeDeleted {
			s.Configs.replace(s.effectSpan(c), parseStream(c.After))
		}
	}
}

// findConsumers creates the stream's consumers and their timelines.
func (s *Stream) findConsumers() {
	readOnlyByTestClients := s.Read
	for _, name := range readOnlyByTestClients {
		s.consumer(name)
	}
	for _, c := range slices.Concat(s.Initial.Consumers, s.Final.Consumers) {
		s.consumer(c.Name)
	}
}

// effectSpan returns the span in which a change took effect on all nodes. A node under a fault may
// learn of the change only when it recovers. The span has no end if no probe confirmed the change.
func (l *Ledger) effectSpan(c history.Change) Span {
	if !c.Seen { // the harness never saw the change's effect
		return since(c.From)
	}
	if l.confirmedToApp[c] {
		return span(c.From, c.To)
	}
	to := c.To + semantics.ChangeSpreads // the time that a change needs to reach all healthy nodes
	for _, f := range l.faults {
		// The fault lasted from the time Decided to Until. Healing is when the harness began to undo it, or 0.
		overlapsChange := f.Decided <= c.To && c.From <= f.Until()
		if f.Healing > 0 && overlapsChange {
			to = max(to, semantics.RecoveredAt(l.History, f.Until()))
		}
	}
	return span(c.From, to)
}

// tookEffectPromptly reports whether a change certainly took effect and no fault can have delayed
// it.
func (l *Ledger) tookEffectPromptly(c history.Change) bool {
	return l.effectSpan(c).To <= c.To+semantics.ChangeSpreads
}

// Unstable reports whether a span overlaps an unstable period.
func (l *Ledger) Unstable(during Span) bool { return l.unstable.Overlap(during) }

// isAfterWallTime reports whether history time t is certainly after a wall-clock time, on the nodes' clocks
// too. It returns true if wall is zero.
func (l *Ledger) isAfterWallTime(t int64, wall time.Time) bool {
	return wall.IsZero() || l.History.Start.Add(time.Duration(t-semantics.StartTimeSlack)).After(wall)
}

// isBeforeWallTime reports whether history time t is certainly before a wall-clock time, on the nodes' clocks
// too. It returns false if wall is zero or the history has a clock fault.
func (l *Ledger) isBeforeWallTime(t int64, wall time.Time) bool {
	return !wall.IsZero() && !l.unstable.HasClockFault() &&
		l.History.Start.Add(time.Duration(t+semantics.StartTimeSlack)).Before(wall)
}

// resets returns the stream's deletions and rollbacks, in order. Sequences are reused after each.
func (s *Stream) resets() []history.Change {
	resets := without(s.changes, func(c history.Change) bool { return c.Kind != history.ChangeDeleted })
	for _, r := range s.Rollbacks {
		// Represent a rollback as a confirmed change at the time at which it was observed.
		resets = mergeChanges(resets, []history.Change{{From: r.To, To: r.To, Seen: true}})
	}
	return resets
}

// lastIncarnation returns the [Entry.Incarnation] of the messages that were stored after the last reset.
func (s *Stream) lastIncarnation() int { return len(s.resets()) }

// restoredAfter returns the first restore of the stream that ended at or after t.
func (s *Stream) restoredAfter(t int64) (history.Change, bool) {
	i := slices.IndexFunc(s.changes, func(c history.Change) bool { return c.Kind == history.ChangeRestored && c.To >= t })
	if i < 0 {
		return history.Change{}, false
	}
	return s.changes[i], true
}

// Exists reports whether the stream existed at the end of the run.
func (s *Stream) Exists() bool { return s.Final.Status != history.StreamAbsent }

// vanished reports whether the stream was gone at the end, and no operator action explains that.
func (s *Stream) vanished() bool {
	// A deletion leaves the timeline without a configuration, so Always fails if one may have happened.
	return !s.Exists() && s.Configs.Always(since(s.Final.At), AnyConfig)
}

// MayRemoveMessages reports whether a configuration or a change of the stream can remove messages.
func (s *Stream) MayRemoveMessages() bool {
	return len(s.purges)+len(s.resets()) > 0 || s.Configs.Ever(wholeRun, func(c *streamConfig) bool {
		hasLimit := max(c.MaxMsgs, c.MaxBytes, c.MaxPerSubject, c.MaxAge) > 0
		return c.RemovesOnAck() || c.AllowTTL || c.AllowRollup || hasLimit
	})
}

// RemovesWithoutPublish reports whether messages may have left the stream by the given time without a
// publish causing it. This includes mirrors, which record gaps in their origin like removals.
func (s *Stream) RemovesWithoutPublish(by int64) bool {
	return s.Configs.Ever(wholeRun, func(c *streamConfig) bool {
		reachesMaxAge := c.MaxAge > 0 && s.unstable.EarliestExpiry(0, c.MaxAge) < by
		return c.RemovesOnAck() || c.AllowTTL || c.Mirror != nil || reachesMaxAge
	})
}
