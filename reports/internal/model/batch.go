package model

import (
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

var (
	batchPartial = &Rule{"batch-not-atomic",
		"A stream stores all messages of an atomic batch, one behind the other, or none (ADR-50)."}
	batchVoid = &Rule{"batch-not-committed",
		"A stream stores nothing of an atomic batch that has a gap, was refused or was never committed (ADR-50)."}
	batchGap = &Rule{"fast-batch-gap",
		"The final ack of a fast batch that fails at gaps means that its messages are stored in order (ADR-50)."}
)

func batchRules() []*Rule { return []*Rule{batchPartial, batchVoid, batchGap} }

// batch is the messages that a client sent under one id.
type batch struct {
	id     string
	fast   bool
	sent   []*call
	commit *call // the last of sent, or nil
}

// stores returns the messages that a commit stores.
func (b *batch) stores() []*call {
	if b.commit != nil && b.commit.Wire.Get("Nats-Batch-Commit") == "eob" {
		return b.sent[:len(b.sent)-1]
	}
	return b.sent
}

// whole reports whether the client sent an atomic batch to its end, without a gap.
func (b *batch) whole() bool {
	return b.commit != nil && number(b.commit.Wire.Get("Nats-Batch-Sequence")) == uint64(len(b.sent)) &&
		!slices.ContainsFunc(b.sent, func(c *call) bool { return c.Outcome == history.Failed })
}

// findBatches gives each message of a batch the outcome of its commit. The rules for single
// messages then hold for it.
func (m *model) findBatches() {
	byID := map[string]*batch{}
	for _, c := range m.calls {
		id, commits := c.Wire.Get("Nats-Batch-Id"), c.Wire.Get("Nats-Batch-Commit") != ""
		t := strings.Split(c.Wire.Reply, ".") // ends with id, flow, gap mode, sequence, operation, $FI
		fast := len(t) >= 6 && t[len(t)-1] == "$FI"
		if fast {
			id, commits = t[len(t)-6], t[len(t)-2] == "2"
		}
		if id == "" {
			continue
		}
		if byID[id] == nil {
			byID[id] = &batch{id: id, fast: fast}
			m.batches = append(m.batches, byID[id])
		}
		if byID[id].sent = append(byID[id].sent, c); commits {
			byID[id].commit = c
		}
	}
	for _, b := range m.batches {
		if b.fast {
			m.settleFast(b)
		} else {
			m.settleAtomic(b)
		}
	}
}

func (m *model) settleAtomic(b *batch) {
	outcome, stores := call{effect: no, Span: never}, b.stores()
	if b.commit != nil && (b.whole() || b.commit.effect == yes) {
		outcome = *b.commit
	}
	if outcome.effect == yes {
		ack := outcome.ack
		acksWholeBatch := b.whole() && ack.Count == uint64(len(stores)) && ack.Seq >= ack.Count
		if !m.demand(batchVoid, acksWholeBatch, ops(b.commit),
			"Stream %s acknowledged %d messages of the batch %s, of which the client had sent %d.", ack.Stream, ack.Count,
			b.id, len(stores)) {
			outcome.effect, outcome.To, outcome.ack = maybe, forever, pubAck{}
		}
	}
	for i, c := range b.sent {
		c.interpreted, c.ack = true, pubAck{}
		if i == len(stores) || outcome.effect == no {
			c.effect, c.Span = no, never
			continue
		}
		c.effect, c.Span, c.latest, c.spread = outcome.effect, outcome.Span, outcome.latest, outcome.spread
		c.stream, c.answered, c.calm, c.code = outcome.stream, outcome.answered, outcome.calm, outcome.code
		if c.effect == yes {
			c.interpreted, c.ack = false, pubAck{Stream: c.stream, Seq: outcome.ack.Seq - uint64(len(stores)-1-i)}
		}
	}
}

// settleFast keeps the final ack only if it counts all messages. Any other may be about an earlier
// one.
func (m *model) settleFast(b *batch) {
	acked := b.commit != nil && b.commit.effect == yes && b.commit.ack.Count == uint64(len(b.sent))
	for _, c := range b.sent {
		if c.interpreted = true; c.Outcome != history.Failed && (!acked || c != b.commit) {
			c.effect, c.Span, c.ack, c.code, c.stream = maybe, since(c.Invoke), pubAck{}, 0, ""
			c.latest = m.settled(max(c.Complete, c.Invoke) + semantics.Election)
			c.spread = c.latest
		}
		if acked && c != b.commit {
			c.latest = b.commit.answered
		}
	}
}

// seeBatches concludes from one message of an atomic batch where the others are.
func (s *stream) seeBatches() {
	type member struct {
		*batch
		index uint64
	}
	members := map[string]member{} // by payload
	for _, b := range s.batches {
		for i, c := range b.sent {
			if !b.fast && s.configs.ever(always, func(x *streamConfig) bool { return x.Listens(c.Key) }) {
				members[c.Wire.Data] = member{b, uint64(i)}
			}
		}
	}
	begins := map[*batch]uint64{}
	for _, x := range slices.Clone(s.sightings) {
		m, ok := members[x.Data]
		if !ok {
			continue
		}
		if !s.demand(batchVoid, m.sent[m.index].effect != no, append(ops(m.sent...), x.op),
			"%v has a message of the batch %s at sequence %d, although that was not committed.", s, m.id, x.seq) {
			continue
		}
		begin, known := begins[m.batch]
		if !known {
			begin = x.seq - m.index
			begins[m.batch] = begin
			s.seeRest(m.batch, begin, x)
		}
		s.demand(batchPartial, x.seq == begin+m.index && x.seq > m.index, append(ops(m.commit), x.op),
			"%v has message %d of the batch %s at sequence %d, apart from the others.", s, m.index+1, m.id, x.seq)
	}
}

func (s *stream) seeRest(b *batch, begin uint64, x sighting) {
	if b.sent[0].effect == yes || begin == 0 || begin > x.seq ||
		s.configs.ever(always, func(c *streamConfig) bool { return c.Transform != nil }) {
		return
	}
	for i, c := range b.stores() {
		rest := sighting{Message: c.Wire.Message, seq: begin + uint64(i), op: x.op,
			during: span(b.commit.Invoke, s.settled(x.during.To))}
		rest.Subject = c.Key
		s.see(rest)
	}
}

// judgeFastBatches goes back from each final ack, as long as clients have seen the entries.
func (s *stream) judgeFastBatches() {
	for _, b := range s.batches {
		if !b.fast || b.commit == nil || b.commit.effect != yes || !slices.Contains(s.calls, b.commit) || s.inherits {
			continue
		}
		missing := b.sent[:len(b.sent)-1]
		for seq := b.commit.ack.Seq - 1; len(missing) > 0; seq-- {
			e, next := s.entry(seq), missing[len(missing)-1]
			if e == nil || e.Subject == "" || e.Data == "" {
				break
			}
			if e.Data == next.Wire.Data {
				s.examine(batchGap)
				missing = missing[:len(missing)-1]
				continue
			}
			interleaved := e.stored.To >= next.Invoke && !slices.Contains(missing, e.by) // by another publish
			if !s.demand(batchGap, interleaved, ops(next, b.commit),
				"%v acknowledged the fast batch %s, and lacks message %d in its place.", s, b.id, len(missing)) {
				break
			}
		}
	}
}
