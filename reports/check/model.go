package check

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// CodeNotPromised is inconclusive: the configuration promises nothing, or not all, about what
// happened in the run.
const CodeNotPromised = "not-promised"

const (
	// changeSpreads is how long a change may take to reach all nodes, after a probe has seen it.
	changeSpreads = int64(500 * time.Millisecond)
	// aftermath is how long a fault may disturb clients once the cluster has converged.
	aftermath = int64(Reconnection)
)

// model is what the configurations of a run's streams and consumers promise about each message.
//
//	descriptions, operator actions ──> versions of each configuration ─┐
//	publishes, origins, deliveries, read-back ──> entries ─────────────┼─> kept until, owed to, copied
//	faults ──> troubled times ─────────────────────────────────────────┘
//
// Clients see neither the moment at which a change takes effect, nor every outcome. So the model
// demands only what holds in every execution that fits the record.
//
// [JetStream] judges the wire of clients that make every request themselves. This record has neither
// the wire nor all clients, and its streams may have a million messages. README.md says which
// promises only these checkers examine.
type model struct {
	h       *history.History
	streams map[string]*streamModel // by target
	faults  []history.FaultRun
	trouble []Span // faults and operator actions with their aftermath; in order, without overlaps
	clocks  Span   // from the first wrong clock to the end of the last; To is 0 for none
	largest int    // the bytes of the largest published message
}

// streamModel is one stream of a [model].
type streamModel struct {
	*model
	history.Use

	target      string
	first, last observation
	changes     []history.Change // of the stream, not of its consumers
	configs     timeline[streamConfig]
	consumers   map[string]*consumerModel

	loaded  bool
	err     error // why there are no entries
	rb      readback
	entries []*entry // in the order of the stream; those without a sequence are in that of their origin
	byValue map[string][]*entry
	bySeq   map[placement]*entry
	links   []*link
}

// modelOf returns a stream with its entries, or why the record does not have enough about it.
func modelOf(h *history.History, target string) (*streamModel, error) {
	s := newModel(h).streams[target]
	if s == nil {
		return nil, inconclusive(CodeNoOps, "The record has no description of %s.", target)
	}
	return s, s.load()
}

func newModel(h *history.History) *model {
	m := &model{h: h, streams: map[string]*streamModel{}, faults: append(history.Faults(h), restarts(h)...)}
	m.findTrouble()
	for i := range h.Ops {
		m.largest = max(m.largest, h.Ops[i].Bytes)
	}
	for i := range h.Events {
		d, ok := h.Events[i].Metadata()
		if !ok || d.Use == nil {
			continue
		}
		o := observation{d, &h.Events[i]}
		if m.streams[d.Target] == nil {
			m.streams[d.Target] = &streamModel{model: m, Use: *d.Use, target: d.Target, first: o}
		}
		m.streams[d.Target].last = o
	}
	changes := history.Changes(h)
	for _, s := range m.streams {
		s.follow(without(changes, func(c history.Change) bool { return !s.isTargetOf(c) }))
	}
	return m
}

// isTargetOf reports whether a change is of this stream, or of one of its consumers.
func (s *streamModel) isTargetOf(c history.Change) bool {
	for _, o := range s.streams {
		if o != s && o.IsNamed(c.Stream, c.Account) && o.IsIn(c.Domain) {
			return false
		}
	}
	return s.IsNamed(c.Stream, c.Account)
}

// follow makes the timelines of the stream and of its consumers.
func (s *streamModel) follow(changes []history.Change) {
	s.configs.replace(Span{}, parseStream(s.first.Config))
	for _, c := range changes {
		if c.Consumer != "" {
			continue
		}
		s.changes = append(s.changes, c)
		if c.After != "" || c.Kind == history.ChangeDeleted {
			s.configs.replace(s.effect(c), parseStream(c.After))
		}
	}
	s.consumers = map[string]*consumerModel{}
	names := slices.Clone(s.Read)
	for _, c := range slices.Concat(s.first.Consumers, s.last.Consumers) {
		names = append(names, c.Name)
	}
	for _, name := range names {
		s.consumers[name] = newConsumerModel(s, name, changes)
	}
}

// effect is the time in which a change took effect. A node under a fault learns of it later.
func (m *model) effect(c history.Change) Span {
	if !c.Seen {
		return since(c.From)
	}
	to := c.To + changeSpreads
	for _, f := range m.faults {
		if f.Healing > 0 && f.Decided <= c.To && c.From <= f.Until() {
			to = max(to, m.recovered(f))
		}
	}
	return Span{c.From, to}
}

// recovered is when a fault has certainly stopped disturbing clients.
func (m *model) recovered(f history.FaultRun) int64 {
	for i := range m.h.Events {
		if e := &m.h.Events[i]; e.At >= f.Until() {
			if c, ok := e.Convergence(); ok && c.OK {
				return e.At + aftermath
			}
		}
	}
	return forever
}

// restarts are the stops and starts of nodes by steps such as kill-all, while clients worked. They
// disturb as faults do. A node sends its clients away before it has stopped.
func restarts(h *history.History) (all []history.FaultRun) {
	work := Span{forever, 0}
	for i := range h.Ops {
		work = Span{min(work.From, h.Ops[i].Invoke), max(work.To, h.Ops[i].Complete)}
	}
	for i := range h.Events {
		if e := &h.Events[i]; startsOrStops(e) && e.Name != history.NodeExited && work.Has(e.At) {
			all = append(all, history.FaultRun{Name: e.Name, Decided: e.At - aftermath, Healed: e.At})
		}
	}
	return all
}

func (m *model) findTrouble() {
	slices.SortStableFunc(m.faults, func(a, b history.FaultRun) int { return cmp.Compare(a.Decided, b.Decided) })
	for _, f := range m.faults {
		s := Span{f.Decided, m.recovered(f)}
		if strings.HasPrefix(f.Name, "clock") {
			m.clocks = Span{cmp.Or(m.clocks.From, s.From), max(m.clocks.To, s.To)}
		}
		if n := len(m.trouble); n > 0 && m.trouble[n-1].overlaps(s) {
			m.trouble[n-1].To = max(m.trouble[n-1].To, s.To)
		} else {
			m.trouble = append(m.trouble, s)
		}
	}
}

func (m *model) troubled(during Span) bool { return slices.ContainsFunc(m.trouble, during.overlaps) }

// after reports whether a moment of the record is certainly after a time of day, for the nodes too.
func (m *model) after(t int64, wall time.Time) bool {
	return wall.IsZero() || m.h.Start.Add(time.Duration(t)-time.Second).After(wall)
}

// before reports whether a moment of the record is certainly before a time of day, for the nodes too.
func (m *model) before(t int64, wall time.Time) bool {
	return !wall.IsZero() && m.clocks.To == 0 && m.h.Start.Add(time.Duration(t)+time.Second).Before(wall)
}

// resets are the deletions of the stream. Its sequences begin again after each.
func (s *streamModel) resets() []history.Change {
	return without(s.changes, func(c history.Change) bool { return c.Kind != history.ChangeDeleted })
}

// restoredAfter returns the first restore of the stream after a time.
func (s *streamModel) restoredAfter(t int64) (history.Change, bool) {
	i := slices.IndexFunc(s.changes, func(c history.Change) bool { return c.Kind == history.ChangeRestored && c.To >= t })
	if i < 0 {
		return history.Change{}, false
	}
	return s.changes[i], true
}

// exists reports whether the stream was there at the end.
func (s *streamModel) exists() bool { return s.last.Status != history.StreamAbsent }

// vanished reports whether the stream was gone at the end, and no operator action explains that.
func (s *streamModel) vanished() bool {
	return !s.exists() && s.configs.always(since(s.last.event.At), anyConfig)
}
