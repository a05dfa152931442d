package model

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks the messages that a stream republishes to core NATS subscribers, as test clients recorded them.
// The headers of such a message name the stream, the sequence and the stored subject.

var republishDiffers = &Rule{"republish-differs",
	"A stream republishes a message to the subject that its transform gives, at most once (ADR-28)."}

// observeRepublished checks the subject and the uniqueness of each republished message. It also
// records the message as an observation, which is evidence for the other rules, because the stream must have stored it.
func (m *model) observeRepublished() {
	type message struct {
		stream *stream
		seq    uint64
	}
	previous := map[message]*history.Op{}
	for i := range m.h.Ops {
		op := &m.h.Ops[i]
		// Nats-Last-Sequence is the header by which a republished message is recognized.
		if op.Kind != history.Received || op.Wire == nil || op.Wire.Get("Nats-Last-Sequence") == "" {
			continue
		}
		arrivedOn, arrivedAt := op.Key, op.Invoke
		// An incarnation is one lifetime of a stream. If the name has had several, any of them may be the sender.
		incarnations := m.incarnations(op.Wire.Account, op.Wire.Get("Nats-Stream"), span(0, arrivedAt))
		if len(incarnations) != 1 {
			continue
		}
		s := incarnations[0]
		seen := observation{Message: op.Wire.Message, seq: parseUint(op.Wire.Get("Nats-Sequence")), op: op}
		seen.Subject = seen.Get("Nats-Subject")
		seen.noPayload = seen.Get("Nats-Msg-Size") != "" // set with headers_only
		seen.during = span(s.alive.From, arrivedAt)
		s.observe(seen)
		// require reports a violation if its condition is false. Any configuration that the stream had so far may apply.
		s.require(republishDiffers.as("wrong-subject"),
			slices.ContainsFunc(s.configs.during(seen.during), func(c *streamConfig) bool {
				return c.Republish != nil && transformsTo(c.Republish.Transform, seen.Subject, arrivedOn)
			}), []*history.Op{op}, "%v republished a message of %s to %s.", s, seen.Subject, arrivedOn)
		// Around a fault or an election (an unstable period), a node may apply its Raft log again, and then republishes
		// again.
		if before := previous[message{s, seen.seq}]; before != nil && !s.mayHaveUnknownPast {
			s.require(republishDiffers.as("twice"), m.unstable(span(before.Invoke, arrivedAt)), []*history.Op{before, op},
				"%v republished sequence %d twice.", s, seen.seq)
		}
		previous[message{s, seen.seq}] = op
	}
}

// transformsTo reports whether t maps the subject from to the subject to.
func transformsTo(t semantics.Transform, from, to string) bool {
	got, ok := t.Apply(from)
	return ok && got == to
}
