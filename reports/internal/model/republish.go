package model

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

var republishDiffers = &Rule{"republish-differs",
	"A stream republishes a message to the subject that its transform gives, at most once (ADR-28)."}

// observeRepublished checks the subject and the uniqueness of each republished message. It also
// records the message as an observation, because the stream must have stored it.
func (m *model) observeRepublished() {
	type message struct {
		stream *stream
		seq    uint64
	}
	previous := map[message]*history.Op{}
	for i := range m.h.Ops {
		op := &m.h.Ops[i]
		if op.Kind != history.Received || op.Wire == nil || op.Wire.Get("Nats-Last-Sequence") == "" {
			continue
		}
		incarnations := m.incarnations(op.Wire.Account, op.Wire.Get("Nats-Stream"), span(0, op.Invoke))
		if len(incarnations) != 1 {
			continue
		}
		s := incarnations[0]
		x := observation{Message: op.Wire.Message, seq: parseUint(op.Wire.Get("Nats-Sequence")), op: op}
		x.Subject = x.Get("Nats-Subject")
		x.noPayload = x.Get("Nats-Msg-Size") != ""
		x.during = span(s.alive.From, op.Invoke)
		s.observe(x)
		m.require(republishDiffers, slices.ContainsFunc(s.configs.during(x.during), func(c *streamConfig) bool {
			return c.Republish != nil && transformsTo(c.Republish.Transform, x.Subject, op.Key)
		}), []*history.Op{op}, "%v republished a message of %s to %s.", s, x.Subject, op.Key)
		// A node may apply its Raft log again in an unstable period, and then republishes again.
		if before := previous[message{s, x.seq}]; before != nil && !s.mayInherit {
			m.require(republishDiffers, m.unstable(span(before.Invoke, op.Invoke)), []*history.Op{before, op},
				"%v republished sequence %d twice.", s, x.seq)
		}
		previous[message{s, x.seq}] = op
	}
}

// transformsTo reports whether t maps the subject from to the subject to.
func transformsTo(t semantics.Transform, from, to string) bool {
	got, ok := t.Apply(from)
	return ok && got == to
}
