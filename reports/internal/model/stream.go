package model

import (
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
	// inherits is set if a deletion before this life may have failed. The life may then continue the
	// one before, with messages and consumers that its own calls do not explain.
	inherits bool
	configs  timeline[streamConfig]
	// calls are those that certainly went to this life, and strays those that may have gone to another
	// life or stream. A stray is a copy whose effect is maybe, and its answer proves nothing.
	calls, strays []*call

	sightings []sighting
	entries   []*entry // by sequence, without gaps
	unplaced  []*call  // publishes that may have been stored, at a sequence that no client saw
}

// String is the beginning of a violation: "Stream S1 [R3, file, max_msgs]".
func (s *stream) String() string { return fmt.Sprintf("Stream %s [%v]", s.name, s.configs.at(forever)) }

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

// deletion is a time in which one or more deletions of a stream may have taken effect.
type deletion struct {
	window Span
	done   int64 // when one was confirmed; forever for none
	spread int64 // until when a node may have answered for the deleted stream
}

func deletions(calls []*call) (all []deletion) {
	for _, c := range calls {
		if c.api != apiDelete || c.effect == no {
			continue
		}
		if n := len(all); n == 0 || all[n-1].window.To < c.From {
			all = append(all, deletion{window: c.window(), done: forever})
		}
		d := &all[len(all)-1]
		d.window.To, d.done, d.spread = max(d.window.To, c.latest), min(d.done, c.To), max(d.spread, c.spread)
	}
	return all
}

// findLives adds a life for each time between two deletions in which the stream may have existed.
func (m *model) findLives(calls []*call) {
	var before *stream
	from := Span{-1, -1} // the window of the last deletion
	for _, d := range append(deletions(calls), deletion{never, forever, forever}) {
		s := &stream{model: m, account: calls[0].account, name: calls[0].stream, created: never,
			deleted: Span{d.window.From, d.done}}
		for _, c := range calls {
			if c.config != nil && c.api == apiCreate && c.effect != no && c.window().overlaps(Span{from.From, d.window.To}) {
				s.created.From = min(s.created.From, max(c.From, from.From))
			}
			if (c.api == apiCreate || c.api == apiInfo && c.calm) && c.effect == yes && c.From > from.To &&
				c.To < d.window.From {
				s.created.To = min(s.created.To, c.To)
			}
		}
		survives := before != nil && before.deleted.To == forever
		switch {
		case s.created.From != forever:
			s.alive, s.inherits = Span{s.created.From, d.spread}, survives
			if survives {
				s.alive.From, s.created.From = from.From, from.From
			}
			m.streams, before = append(m.streams, s), s
		case survives:
			before.deleted.To, before.alive.To = d.done, d.spread
		}
		from = d.window
	}
}

// assign gives a call to the lives that it may have reached.
func (m *model) assign(c *call) {
	var reached []*stream
	for _, s := range m.streams {
		if s.account != c.account || !s.alive.overlaps(c.window()) {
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
		} else if stray := *c; c.effect != no {
			stray.effect, stray.To = maybe, forever
			s.strays = append(s.strays, &stray)
		}
	}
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
