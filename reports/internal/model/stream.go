package model

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// stream is one life of a stream: from its creation to its deletion.
type stream struct {
	*model
	account, name    string
	created, deleted Span
	alive            Span // in which any node may have answered for it
	// inherits is set if the life may continue an earlier one: a deletion may have failed, a snapshot
	// was restored, or the stream may have lost its memory. It may then have messages and consumers
	// that its own calls do not explain.
	inherits bool
	before   *stream // the life before; nil for none
	past     rupture // between the two
	configs  timeline[streamConfig]
	// calls are those that certainly went to this life, and strays those that may have gone to another
	// life or stream. A stray is a copy whose effect is maybe, and its answer proves nothing.
	calls, strays []*call

	consumers []*consumer
	over      int64  // from then on it is deleted, and no further deletion is open
	acked     uint64 // the highest sequence that it acknowledged before its deletion
	reads     []*read
	sightings []sighting
	entries   []*entry // by sequence, without gaps
	unplaced  []*call  // publishes that may have been stored, at a sequence that no client saw
	open      int64    // from this time on it may have entries beyond the known ones; forever if not
}

// title is the beginning of a violation at a time: "Stream S1 [R3, file, max_msgs]".
func (s *stream) title(at int64) string { return fmt.Sprintf("Stream %s [%s]", s.name, s.brackets(at)) }

func (s *stream) String() string { return s.title(forever) }

// exists reports whether the stream certainly existed throughout a span.
func (s *stream) exists(during Span) bool {
	return s.created.Before(during) && during.Before(s.deleted)
}

// lives returns the lives of a stream that may have existed during a span.
func (m *model) lives(account, name string, during Span) (all []*stream) {
	for _, s := range m.streams {
		if s.account == account && s.name == name && s.alive.Overlaps(during) {
			all = append(all, s)
		}
	}
	return all
}

// findStreams divides the history of each name into lives, and gives each life its calls.
func (m *model) findStreams() {
	type name struct{ account, stream string }
	var names []name
	byName := map[name][]*call{}
	for _, c := range m.calls {
		if n := (name{c.account, c.stream}); c.stream != "" {
			if byName[n] == nil {
				names = append(names, n)
			}
			byName[n] = append(byName[n], c)
		}
	}
	for _, n := range names {
		m.findLives(byName[n])
	}
	for _, c := range m.calls {
		if c.api != apiPublish && c.stream != "" {
			m.assign(c)
		}
	}
	m.streams = slices.DeleteFunc(m.streams, func(s *stream) bool { return !s.findConfigs() })
	for _, c := range m.calls {
		if c.api == apiPublish {
			m.assign(c)
		}
	}
	for _, s := range m.streams {
		slices.SortStableFunc(s.calls, byInvocation)
		slices.SortStableFunc(s.strays, byInvocation)
	}
}

// A rupture is a time in which a stream may have been deleted, or may have lost its contents.
type rupture struct {
	window  Span
	done    int64 // when a deletion was confirmed; forever for none
	spread  int64 // until when a node may have answered for the stream as it was before
	amnesia bool  // the stream may begin anew without a creation
	deletes bool  // the stream itself may be gone, and not only its messages
	reach   int64 // it takes only what was written within this time; forever for all
}

// ruptures returns those of the stream of some calls.
func (m *model) ruptures(calls []*call) []rupture {
	all := m.forgettings(calls)
	for _, c := range calls {
		if c.api == apiDelete && c.effect != no && !c.disproved(calls) {
			all = append(all, rupture{c.window(), c.To, c.spread, false, true, forever})
		}
	}
	return all
}

// disproved reports whether a stream has outlived an unconfirmed deletion, and no call can have created it again.
func (c *call) disproved(calls []*call) bool {
	i := slices.IndexFunc(calls, func(o *call) bool { return o.served() && o.From > c.spread })
	return c.effect == maybe && i >= 0 && !slices.ContainsFunc(calls, func(o *call) bool {
		return o.creates() && o.window().Overlaps(span(c.From, calls[i].To))
	})
}

// creates reports whether a call may have created its stream.
func (c *call) creates() bool {
	return (c.api == apiCreate || c.api == apiRestore) && c.config != nil && c.effect != no
}

// served reports whether the answer shows that a node had the stream.
func (c *call) served() bool {
	return c.effect == yes && (c.api == apiPublish || c.api == apiInfo && c.calm)
}

// joined returns ruptures in order, without overlaps.
func joined(all []rupture) (merged []rupture) {
	slices.SortStableFunc(all, func(a, b rupture) int { return cmp.Compare(a.window.From, b.window.From) })
	for _, r := range all {
		if n := len(merged); n == 0 || merged[n-1].window.To < r.window.From {
			merged = append(merged, r)
		}
		d := &merged[len(merged)-1]
		d.window.To, d.done, d.spread = max(d.window.To, r.window.To), min(d.done, r.done), max(d.spread, r.spread)
		d.amnesia, d.reach = d.amnesia || r.amnesia, max(d.reach, r.reach)
	}
	return merged
}

// findLives adds a life for each time between two ruptures in which the stream may have existed.
func (m *model) findLives(calls []*call) {
	var before *stream
	past, all := rupture{window: span(-1, -1)}, m.ruptures(calls)
	for _, next := range append(joined(all), rupture{window: never, done: forever, spread: forever}) {
		s := &stream{model: m, account: calls[0].account, name: calls[0].stream, created: never,
			deleted: span(next.window.From, next.done), over: max(next.done, next.window.To), before: before, past: past}
		s.findCreation(calls, all, next.window)
		survives := before != nil && before.deleted.To == forever
		if before != nil && past.amnesia && (survives || before.deleted.To >= past.window.From) {
			s.created.From, s.inherits = past.window.From, true
		}
		switch {
		case s.created.From != forever:
			if s.inherits = s.inherits || survives; survives {
				s.created.From = past.window.From
			}
			if before != nil && before.deleted.From != past.window.From { // a deletion came first
				s.before = nil
			}
			s.alive = span(s.created.From, next.spread)
			m.streams, before = append(m.streams, s), s
		case survives:
			before.deleted.To, before.alive.To, before.over = next.done, next.spread, s.over
		}
		past = next
	}
}

// findCreation finds when the stream was created before the next rupture, or within it. It certainly exists
// after an answer that shows it, unless a rupture can have deleted it since.
func (s *stream) findCreation(calls []*call, ruptures []rupture, next Span) {
	past := s.past.window
	for _, c := range calls {
		if c.creates() && c.window().Overlaps(span(past.From, next.To)) {
			s.created.From = min(s.created.From, max(c.From, past.From))
			s.inherits = s.inherits || c.api == apiRestore
		}
		confirmed := (c.api == apiCreate || c.api == apiRestored) && c.effect == yes
		if (confirmed || c.served()) && c.To < next.From && !slices.ContainsFunc(ruptures, func(r rupture) bool {
			over := c.From > r.spread || confirmed && c.From > r.window.To
			return r.deletes && r.window.From < next.From && !over && !s.spares(r, c.To)
		}) {
			s.created.To = min(s.created.To, max(c.To, past.To))
		}
	}
}

// assign gives a call to the lives that it may have reached.
func (m *model) assign(c *call) {
	var reached []*stream
	for _, s := range m.streams {
		if s.account != c.account || !s.alive.Overlaps(c.window()) || s.outlived(c) {
			continue
		}
		if s.name == c.stream || c.stream == "" && c.effect != no &&
			s.configs.ever(c.window(), func(x *streamConfig) bool { return x.Listens(c.Key) }) {
			reached = append(reached, s)
		}
	}
	for _, s := range reached {
		if len(reached) == 1 {
			s.calls = append(s.calls, c)
			if !c.ack.Duplicate && c.To < s.deleted.From {
				s.acked = max(s.acked, c.ack.Seq)
			}
		} else if stray := *c; c.effect != no {
			stray.effect, stray.To = maybe, forever
			s.strays = append(s.strays, &stray)
		}
	}
}

// outlived reports whether an ack must be of a later life: this one is deleted, and had given out
// the sequence before.
func (s *stream) outlived(c *call) bool {
	return s.over < c.From && c.effect == yes && c.ack.Seq != 0 && c.ack.Seq <= s.acked
}

// all returns the calls and the strays in the order of their invocation.
func (s *stream) all() []*call {
	all := slices.Concat(s.calls, s.strays)
	slices.SortStableFunc(all, byInvocation)
	return all
}

// continued returns the lives that this one may go on with.
func (s *stream) continued() []*stream {
	if !s.inherits {
		return nil
	}
	return s.lives(s.account, s.name, span(s.alive.From-1, s.alive.From-1))
}

// findConfigs makes the timeline of configurations, and reports whether it has any.
func (s *stream) findConfigs() bool {
	for _, before := range s.continued() {
		s.configs = append(s.configs, before.configs...)
	}
	shown := s.shownConfig()
	for _, c := range s.all() {
		if c.config == nil || c.effect == no {
			continue
		}
		if c.effect == maybe && shown != nil && queues(c.config) != queues(shown) {
			continue // the stream's retention shows that this call had no effect on it
		}
		config := c.config
		if info, ok := answer[struct{ Config json.RawMessage }](c); ok && semantics.ParseConfig(info.Config) != nil {
			config = semantics.ParseConfig(info.Config) // with what the server has filled in
		}
		s.configs.add(c, config)
	}
	return len(s.configs) > 0
}

// shownConfig returns a configuration that this life has certainly had, or nil.
func (s *stream) shownConfig() *streamConfig {
	for _, c := range s.calls {
		if c.api != apiInfo || c.effect != yes || s.inherits || !s.exists(c.window()) {
			continue
		}
		if info, ok := answer[struct{ Config json.RawMessage }](c); ok {
			return semantics.ParseConfig(info.Config)
		}
	}
	return nil
}

// queues reports a work queue. No edit makes one, or ends it.
func queues(c *streamConfig) bool { return c.Retention == semantics.WorkQueue }
