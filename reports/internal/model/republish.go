package model

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

var republished = &Rule{"republish-differs",
	"A stream republishes a message to the subject that its transform gives, at most once (ADR-28)."}

// seeRepublished takes each republished message for a sighting: the stream must have stored it.
func (m *model) seeRepublished() {
	type message struct {
		stream *stream
		seq    uint64
	}
	first := map[message]*history.Op{}
	for i := range m.h.Ops {
		op := &m.h.Ops[i]
		if op.Kind != history.Received || op.Wire == nil || op.Wire.Get("Nats-Last-Sequence") == "" {
			continue
		}
		lives := m.lives(op.Wire.Account, op.Wire.Get("Nats-Stream"), span(0, op.Invoke))
		if len(lives) != 1 {
			continue
		}
		s, x := lives[0], sighting{Message: op.Wire.Message, seq: number(op.Wire.Get("Nats-Sequence")), op: op}
		x.Subject, x.partial, x.during = x.Get("Nats-Subject"), x.Get("Nats-Msg-Size") != "", span(s.alive.From, op.Invoke)
		s.see(x)
		m.demand(republished, slices.ContainsFunc(s.configs.during(x.during), func(c *streamConfig) bool {
			return c.Republish != nil && leadsTo(c.Republish.Transform, x.Subject, op.Key)
		}), []*history.Op{op}, "%v republished a message of %s to %s.", s, x.Subject, op.Key)
		if before := first[message{s, x.seq}]; before != nil && !s.inherits { // a node may apply its log again
			m.demand(republished, m.troubled(span(before.Invoke, op.Invoke)), []*history.Op{before, op},
				"%v republished sequence %d twice.", s, x.seq)
		}
		first[message{s, x.seq}] = op
	}
}

func leadsTo(t semantics.Transform, from, to string) bool {
	got, ok := t.Apply(from)
	return ok && got == to
}
