package ledger

import (
	"cmp"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file records which messages a consumer's readers received and settled, and derives whether
// work-queue or interest retention may have removed a message. An ack that may have reached the
// server allows the removal even if it was never confirmed.

// defaultPullConsumer is the consumer of the pull deliveries that name no consumer.
const defaultPullConsumer = "workers"

// consumerOf returns the durable consumer of a delivery, or "".
func consumerOf(d *history.Delivery) string {
	if d.Kind == kindPull {
		return cmp.Or(d.Consumer, defaultPullConsumer)
	}
	return d.Consumer
}

// response is what the readers of a consumer did with one message.
type response struct {
	arrived int64 // the first arrival; 0 for never
	settled bool  // an ack or a term may have reached the server
	acked   int64 // when the latest ack or term did; 0 if unknown
}

// findResponses records the deliveries and responses of the test clients and the application.
func (s *Stream) findResponses() {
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
			c.lastUnsettledAt = max(c.lastUnsettledAt, d.At)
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
			s.consumer(x.Consumer).usedByApp = true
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

// isReadAs reports whether target refers to this stream. Test clients refer to an application's
// stream by its name.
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

// arrive records a delivery. e is nil if the message is unknown.
func (c *Consumer) arrive(e *Entry, seq uint64, at int64) {
	a := c.responses[e]
	a.arrived = min(cmp.Or(a.arrived, at), at)
	c.responses[e] = a
	c.arrivals = append(c.arrivals, at)
	c.lowest, c.highest = min(cmp.Or(c.lowest, seq), seq), max(c.highest, seq)
}

// settle records an ack or a term that may have reached the server.
func (c *Consumer) settle(e *Entry, seq uint64, acked int64) {
	a := c.responses[e]
	a.settled, a.acked = true, max(a.acked, acked)
	c.responses[e] = a
	c.highestSettled = max(c.highestSettled, seq)
}

// fullyObserved reports whether the history has every delivery and response of the consumer's
// readers.
func (c *Consumer) fullyObserved() bool {
	idle := c.State != nil && c.State.Idle
	used := c.usedByApp || len(c.arrivals) > 0
	return c.Read || idle || used && !c.Stream.trafficTruncated
}

// mayBeDone reports whether the consumer may consider an entry acked, by an ack or term for that
// entry, by its ack policy, or through a reader that the history lacks.
func (c *Consumer) mayBeDone(e *Entry) bool {
	during := since(e.From)
	if c.responses[e].settled || e.Seq == 0 && c.responses[nil].settled && c.MayWant(e.Subject, during) {
		return true
	}
	return c.Configs.Ever(during, func(cfg *consumerConfig) bool {
		return cfg.MaySelect(e.Subject) && (!c.fullyObserved() || cfg.Passes(e.minSeq, c.highestSettled))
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
			return c.survivesCrashes(cfg, e) && (!cfg.GivesUp() || cfg.AckPolicy == semantics.AckExplicit)
		})
}

// mayBeConsumed reports whether interest or work-queue retention may have removed an entry.
func (s *Stream) mayBeConsumed(e *Entry) bool {
	during := since(e.From)
	if !s.Configs.Ever(during, (*streamConfig).Consumes) {
		return false
	}
	hasInterestRetention := func(c *streamConfig) bool { return c.Retention == semantics.Interest }
	taken := s.trafficTruncated || s.Configs.Ever(during, hasInterestRetention)
	for _, c := range s.Consumers {
		if c.holdsBack(e) {
			return false
		}
		taken = taken || c.mayBeDone(e)
	}
	return taken || s.CopiedAway(e.Subject)
}

// Skipped reports whether the consumer's ack floor has passed an entry that it had to deliver and
// that no reader acked.
func (c *Consumer) Skipped(e *Entry) bool {
	if c.State == nil || !c.fullyObserved() || e.Seq > c.State.AckFloor || e.Kept <= c.End || c.mayBeDone(e) {
		return false
	}
	if !c.Wants(e, c.End) && !c.startedWith(e) {
		return false
	}
	// The ack floor refers to sequences of the last incarnation.
	if !c.Stream.hasKnownPosition(e) || e.Epoch != len(c.Stream.resets()) {
		return false
	}
	cfg := c.Configs.Latest()
	mayHaveGivenUp := cfg.GivesUp() && c.responses[e].arrived != 0
	return c.repeats(cfg, e) && !mayHaveGivenUp
}

// startedWith reports whether the consumer must deliver an entry even if the entry is older than
// the consumer. This is known only for a consumer that was created once and never updated.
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
	return c.lowest > 0 && e.Seq > c.lowest // the consumer delivered an older message
}
