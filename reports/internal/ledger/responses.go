package ledger

import (
	"cmp"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file says what the readers of consumers did with messages, whoever they are.

// workers is the consumer of the pulls that the record does not name.
const workers = "workers"

// consumerOf returns the durable consumer of a delivery, or "".
func consumerOf(d *history.Delivery) string {
	if d.Kind == kindPull {
		return cmp.Or(d.Consumer, workers)
	}
	return d.Consumer
}

// answer is what the readers of a consumer did with one message.
type answer struct {
	arrived int64 // for the first time; 0 for never
	settled bool  // an ack or a term may have reached the server
	acked   int64 // when one did; 0 if that is not known
}

// findAnswers reads the deliveries to test clients, and the traffic of the application.
func (s *Stream) findAnswers() {
	for i := range s.History.Deliveries {
		d := &s.History.Deliveries[i]
		if consumerOf(d) == "" || !s.isReadAs(d.Target) {
			continue
		}
		c, e := s.consumer(consumerOf(d)), s.delivered(d)
		c.arrive(e, d.Seq, d.At)
		if maySettle(d) {
			c.settle(e, d.Seq, d.Acked)
		} else {
			c.refused = max(c.refused, d.At)
		}
	}
	for _, x := range s.History.Traffic {
		switch {
		case x.Stream != s.Name || x.Consumer == "":
		case x.Kind == history.AppDeliver:
			s.consumer(x.Consumer).arrive(s.storedAt(x.Seq, x.At), x.Seq, x.At)
		case x.Kind == history.AppAck && semantics.Settles(x.Text):
			s.consumer(x.Consumer).settle(s.storedAt(x.Seq, x.At), x.Seq, x.At)
		case x.Instance != "":
			s.consumer(x.Consumer).asked = true
		}
	}
}

// delivered returns the entry of a delivery to a test client, or nil.
func (s *Stream) delivered(d *history.Delivery) *Entry {
	if e := s.At(d.Value, d.Seq); e != nil {
		return e
	}
	return s.storedAt(d.Seq, d.At)
}

// maySettle reports whether an ack or a term of a delivery may have reached the server.
func maySettle(d *history.Delivery) bool {
	return d.Ack != history.Failed && semantics.Settles(cmp.Or(d.Said, history.SaidAck))
}

// isReadAs reports whether what is read from a target is read from this stream.
func (s *Stream) isReadAs(target string) bool { return target == s.Target || s.App && target == s.Name }

// storedAt returns the entry that had a sequence at a time, or nil.
func (s *Stream) storedAt(seq uint64, at int64) (found *Entry) {
	if s.atSeq == nil {
		s.atSeq = map[uint64][]*Entry{}
		for _, e := range s.Entries {
			s.atSeq[e.Seq] = append(s.atSeq[e.Seq], e)
		}
	}
	for _, e := range s.atSeq[seq] {
		if e.From <= at && (found == nil || e.From > found.From) {
			found = e
		}
	}
	return found
}

func (c *Consumer) arrive(e *Entry, seq uint64, at int64) {
	a := c.answers[e]
	a.arrived = min(cmp.Or(a.arrived, at), at)
	c.answers[e], c.arrivals = a, append(c.arrivals, at)
	c.lowest, c.highest = min(cmp.Or(c.lowest, seq), seq), max(c.highest, seq)
}

func (c *Consumer) settle(e *Entry, seq uint64, acked int64) {
	a := c.answers[e]
	a.settled, a.acked = true, max(a.acked, acked)
	c.answers[e], c.settledTo = a, max(c.settledTo, seq)
}

// watched reports whether the record has all that the consumer's readers did.
func (c *Consumer) watched() bool {
	idle := c.State != nil && c.State.Idle
	used := c.asked || len(c.arrivals) > 0
	return c.Read || idle || used && !c.Stream.full
}

// mayBeDone reports whether the consumer may be done with an entry.
func (c *Consumer) mayBeDone(e *Entry) bool {
	during := since(e.From)
	if c.answers[e].settled || e.Seq == 0 && c.answers[nil].settled && c.MayWant(e.Subject, during) {
		return true
	}
	return c.Configs.Ever(during, func(cfg *consumerConfig) bool {
		return cfg.MaySelect(e.Subject) && (!c.watched() || cfg.Passes(e.floor, c.settledTo))
	})
}

// holdsBack reports whether an interest stream must keep an entry for the consumer.
func (c *Consumer) holdsBack(e *Entry) bool {
	if c.Read {
		c.Load()
		if !c.ByValue[e.Value] && c.Owes(e) {
			return true
		}
	}
	return c.State != nil && !c.mayBeDone(e) && c.Wants(e, c.End) &&
		c.Configs.Always(since(e.From), func(cfg *consumerConfig) bool {
			return c.remembers(cfg, e) && (!cfg.GivesUp() || cfg.AckPolicy == semantics.AckExplicit)
		})
}

// mayBeConsumed reports whether interest or work-queue retention may have removed an entry.
func (s *Stream) mayBeConsumed(e *Entry) bool {
	during := since(e.From)
	if !s.Configs.Ever(during, (*streamConfig).Consumes) {
		return false
	}
	taken := s.full || s.Configs.Ever(during, func(c *streamConfig) bool { return c.Retention == semantics.Interest })
	for _, c := range s.Consumers {
		if c.holdsBack(e) {
			return false
		}
		taken = taken || c.mayBeDone(e)
	}
	return taken || s.CopiedAway(e.Subject)
}

// Skipped reports whether the consumer's ack floor has passed an entry that no reader acknowledged.
func (c *Consumer) Skipped(e *Entry) bool {
	if c.State == nil || !c.watched() || e.Seq > c.State.AckFloor || e.Kept <= c.End || c.mayBeDone(e) {
		return false
	}
	if !c.Wants(e, c.End) && !c.startedWith(e) {
		return false
	}
	// The ack floor counts the sequences of the last stream of that name.
	if !c.Stream.ordered(e) || e.Epoch != len(c.Stream.resets()) {
		return false
	}
	cfg := c.Configs.Latest()
	mayHaveGivenUp := cfg.GivesUp() && c.answers[e].arrived != 0
	return c.repeats(cfg, e) && !mayHaveGivenUp
}

// startedWith reports whether the consumer owes an entry even if the stream had it before the consumer
// existed. That is known only of a consumer that was created once and never edited.
func (c *Consumer) startedWith(e *Entry) bool {
	cfg := c.Configs.Latest()
	createdOnce := len(c.Configs) == 2 && c.Configs[0].config == nil
	if !createdOnce || !cfg.Selects(e.Subject) || !e.Present {
		return false
	}
	switch cfg.DeliverPolicy {
	case semantics.DeliverAll:
		return true
	case semantics.DeliverLastPerSubject:
		return c.beginsWith(e)
	}
	return c.lowest > 0 && e.Seq > c.lowest // it has delivered an older one
}
