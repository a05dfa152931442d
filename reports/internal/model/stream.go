package model

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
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
	return s.created.before(during) && during.before(s.deleted)
}

// lives returns the lives of a stream that may have existed during a span.
func (m *model) lives(account, name string, during Span) (all []*stream) {
	for _, s := range m.streams {
		if s.account == account && s.name == name && s.alive.overlaps(during) {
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
		if n := (name{c.account, c.stream}); c.stream != "" && c.api != apiPublish {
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
}

// ruptures returns those of a stream in order, without overlaps.
func (m *model) ruptures(calls []*call) (merged []rupture) {
	var all []rupture
	for _, c := range calls {
		if c.api == apiDelete && c.effect != no {
			all = append(all, rupture{c.window(), c.To, c.spread, false})
		}
		if c.config != nil && c.effect != no {
			for _, during := range m.amnesias(c.config) {
				all = append(all, rupture{during, forever, during.To, true})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b rupture) int { return cmp.Compare(a.window.From, b.window.From) })
	for _, r := range all {
		if n := len(merged); n == 0 || merged[n-1].window.To < r.window.From {
			merged = append(merged, r)
		}
		d := &merged[len(merged)-1]
		d.window.To, d.done, d.spread = max(d.window.To, r.window.To), min(d.done, r.done), max(d.spread, r.spread)
		d.amnesia = d.amnesia || r.amnesia
	}
	return merged
}

// findLives adds a life for each time between two ruptures in which the stream may have existed.
func (m *model) findLives(calls []*call) {
	var before *stream
	past := rupture{window: Span{-1, -1}}
	for _, next := range append(m.ruptures(calls), rupture{never, forever, forever, false}) {
		s := &stream{model: m, account: calls[0].account, name: calls[0].stream, created: never,
			deleted: Span{next.window.From, next.done}, over: max(next.done, next.window.To)}
		s.findCreation(calls, past.window, next.window)
		survives := before != nil && before.deleted.To == forever
		if before != nil && past.amnesia && (survives || before.deleted.To >= past.window.From) {
			s.created.From, s.inherits = past.window.From, true
		}
		switch {
		case s.created.From != forever:
			if s.inherits = s.inherits || survives; survives {
				s.created.From = past.window.From
			}
			s.alive = Span{s.created.From, next.spread}
			m.streams, before = append(m.streams, s), s
		case survives:
			before.deleted.To, before.alive.To, before.over = next.done, next.spread, s.over
		}
		past = next
	}
}

// findCreation finds when the stream was created between two ruptures, or within them.
func (s *stream) findCreation(calls []*call, past, next Span) {
	for _, c := range calls {
		creates := c.api == apiCreate || c.api == apiRestore
		if creates && c.config != nil && c.effect != no && c.window().overlaps(Span{past.From, next.To}) {
			s.created.From = min(s.created.From, max(c.From, past.From))
			s.inherits = s.inherits || c.api == apiRestore
		}
		if (creates || c.api == apiInfo && c.calm) && c.effect == yes && c.From > past.To && c.To < next.From {
			s.created.To = min(s.created.To, c.To)
		}
	}
}

// assign gives a call to the lives that it may have reached.
func (m *model) assign(c *call) {
	var reached []*stream
	for _, s := range m.streams {
		if s.account != c.account || !s.alive.overlaps(c.window()) || s.outlived(c) {
			continue
		}
		if s.name == c.stream || c.stream == "" && c.effect != no &&
			s.configs.ever(c.window(), func(x *streamConfig) bool { return x.listens(c.Key) }) {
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

// findConfigs makes the timeline of configurations, and reports whether it has any.
func (s *stream) findConfigs() bool {
	if s.inherits {
		earlier := s.lives(s.account, s.name, Span{s.alive.From - 1, s.alive.From - 1})
		for _, before := range earlier {
			s.configs = append(s.configs, before.configs...)
		}
	}
	for _, c := range s.all() {
		if c.config == nil || c.effect == no {
			continue
		}
		config := c.config
		if info, ok := answer[struct{ Config json.RawMessage }](c); ok && parseConfig(info.Config) != nil {
			config = parseConfig(info.Config) // with what the server has filled in
		}
		s.configs.add(c, config)
	}
	return len(s.configs) > 0
}
