package ledger

import (
	"cmp"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file records which messages a consumer's readers received and settled, and derives whether
// work-queue or interest retention may have removed a message. An ack that may have reached the
// server allows the removal even if it was never confirmed.
//
// A reader is one of the harness's test clients, or the application, which is the user's program under test. To settle
// a message is to ack or terminate it. An [Entry] is one message of the stream. The history shows only roughly when a
// configuration update took effect, so a rule that requires something tests all configurations that may have applied
// (Always), and a rule that allows something tests any (Ever).
//
// At the end of the run, the clients wait for outstanding messages until Consumer.WaitedUntil. Consumer.State is the
// server's report at that time, or nil if the consumer was gone. Stream.trafficTruncated means that the recording of
// the application's traffic stopped early.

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
	arrivedAt int64 // the first arrival; 0 for never
	settled   bool  // an ack or a term may have reached the server
	ackedAt   int64 // when the latest ack or term did; 0 if unknown
}

// findResponses records the deliveries and responses of the test clients and the application.
func (s *Stream) findResponses() {
	for i := range s.History.Deliveries {
		d := &s.History.Deliveries[i]
		if consumerOf(d) == "" || !s.isKnownAs(d.Target) {
			continue
		}
		c := s.consumer(consumerOf(d))
		e := s.entryOfDelivery(d)
		c.recordArrival(e, d.Seq, d.At)
		if maySettle(d) {
			c.recordSettlement(e, d.Seq, d.Acked)
		} else {
			c.lastUnsettledAt = max(c.lastUnsettledAt, d.At)
		}
	}
	for _, x := range s.History.Traffic {
		switch {
		case x.Stream != s.Name || x.Consumer == "": // not about a consumer of this stream
		case x.Kind == history.AppDeliver:
			s.consumer(x.Consumer).recordArrival(s.entryWithSeqAt(x.Seq, x.At), x.Seq, x.At)
		case x.Kind == history.AppAck && semantics.Settles(x.Text):
			s.consumer(x.Consumer).recordSettlement(s.entryWithSeqAt(x.Seq, x.At), x.Seq, x.At)
		case x.Instance != "": // any other request from a process of the application
			s.consumer(x.Consumer).usedByApp = true
		}
	}
}

// entryOfDelivery returns the entry of a delivery to a test client, or nil.
func (s *Stream) entryOfDelivery(d *history.Delivery) *Entry {
	if e := s.EntryAt(d.Value, d.Seq); e != nil {
		return e
	}
	return s.entryWithSeqAt(d.Seq, d.At)
}

// maySettle reports whether an ack or a term of a delivery may have reached the server.
func maySettle(d *history.Delivery) bool {
	// Ack is Failed only if the server certainly did not take the response. Said is empty for a plain ack.
	return d.Ack != history.Failed && semantics.Settles(cmp.Or(d.Said, history.SaidAck))
}

// isKnownAs reports whether target refers to this stream. Test clients refer to an application's
// stream by its name.
func (s *Stream) isKnownAs(target string) bool {
	return target == s.Target || s.App && target == s.Name
}

// entryWithSeqAt returns the entry that had a sequence at a time, or nil. A stream that is deleted or rolled back
// reuses sequences, so it picks the latest entry that can have been stored by then.
func (s *Stream) entryWithSeqAt(seq uint64, at int64) (found *Entry) {
	if s.bySeq == nil {
		s.bySeq = map[uint64][]*Entry{}
		for _, e := range s.Entries {
			s.bySeq[e.Seq] = append(s.bySeq[e.Seq], e)
		}
	}
	for _, e := range s.bySeq[seq] {
		if e.Stored.From <= at && (found == nil || e.Stored.From > found.Stored.From) {
			found = e
		}
	}
	return found
}

// recordArrival records a delivery. e is nil if the message is unknown.
func (c *Consumer) recordArrival(e *Entry, seq uint64, at int64) {
	r := c.responses[e]
	r.arrivedAt = min(cmp.Or(r.arrivedAt, at), at)
	c.responses[e] = r
	c.arrivals = append(c.arrivals, at)
	c.lastArrivalAt = max(c.lastArrivalAt, at)
	c.lowestArrived, c.highestArrived = min(cmp.Or(c.lowestArrived, seq), seq), max(c.highestArrived, seq)
}

// recordSettlement records an ack or a term that may have reached the server.
func (c *Consumer) recordSettlement(e *Entry, seq uint64, ackedAt int64) {
	r := c.responses[e]
	r.settled = true
	r.ackedAt = max(r.ackedAt, ackedAt)
	c.responses[e] = r
	c.highestSettled = max(c.highestSettled, seq)
}

// fullyObserved reports whether the history has every delivery and response of the consumer's
// readers.
func (c *Consumer) fullyObserved() bool {
	neverDelivered := c.State != nil && c.State.Idle
	if c.ReadByCopy {
		return neverDelivered
	}
	used := c.usedByApp || len(c.arrivals) > 0
	// A consumer that has delivered although the history shows no reader must have a reader that was not recorded.
	return c.OnlyTestReaders || neverDelivered || used && !c.Stream.trafficTruncated
}

// mayBeDone reports whether the consumer may consider an entry acked, by an ack or term for that
// entry, by its ack policy, or through a reader that the history lacks.
func (c *Consumer) mayBeDone(e *Entry) bool {
	during := since(e.Stored.From)
	if c.responses[e].settled {
		return true
	}
	if e.Seq == 0 && c.responses[nil].settled && c.MaySelect(e.Subject, during) {
		return true // a reader settled an unidentified message, which may be e
	}
	// e.minSeq is e.Seq, or a lower bound if that is unknown.
	return c.Configs.Ever(during, func(cfg *consumerConfig) bool {
		return cfg.MaySelect(e.Subject) && (!c.fullyObserved() || cfg.ImpliesAck(e.minSeq, c.highestSettled))
	})
}

// keepsInStream reports whether an interest or work-queue stream must keep an entry for the consumer.
func (c *Consumer) keepsInStream(e *Entry) bool {
	if c.OnlyTestReaders {
		c.Load() // fills c.ByValue with the delivered values
		if !c.ByValue[e.Value] && c.HadToDeliver(e) {
			return true // it had to be delivered and never was, so no reader can have acked it
		}
	}
	// Otherwise the consumer must still exist, certainly not have acked e, and have selected e until the end. It must
	// also be certain to deliver e even if a crash made it lose its state (survivesCrashes).
	return c.State != nil && !c.mayBeDone(e) && c.MustSelect(e, c.WaitedUntil) &&
		c.Configs.Always(since(e.Stored.From), func(cfg *consumerConfig) bool {
			// A message that reaches max_deliver is relied on to stay only with explicit acks.
			return c.survivesCrashes(cfg, e) && (!cfg.HasMaxDeliver() || cfg.AckPolicy == semantics.AckExplicit)
		})
}

// mayBeConsumed reports whether interest or work-queue retention may have removed an entry.
func (s *Stream) mayBeConsumed(e *Entry) bool {
	during := since(e.Stored.From)
	if !s.Configs.Ever(during, (*streamConfig).RemovesOnAck) {
		return false
	}
	hasInterestRetention := func(c *streamConfig) bool { return c.Retention == semantics.Interest }
	// No recorded ack is needed if acks may be missing from the history, or if the stream may have dropped the
	// message for lack of interest.
	removable := s.trafficTruncated || s.Configs.Ever(during, hasInterestRetention)
	for _, c := range s.Consumers {
		if c.keepsInStream(e) {
			return false
		}
		removable = removable || c.mayBeDone(e)
	}
	// A mirror or source reads through a consumer of its own, whose acks the history does not have.
	return removable || s.MayBeCopied(e.Subject)
}

// Skipped reports whether the consumer's ack floor has passed an entry that it had to deliver and
// that no reader acked.
func (c *Consumer) Skipped(e *Entry) bool {
	// From KeptUntil on, something other than an ack may have removed e, and the ack floor passes removed messages.
	if c.State == nil || !c.fullyObserved() || e.Seq > c.State.AckFloor || e.KeptUntil <= c.WaitedUntil || c.mayBeDone(e) {
		return false
	}
	if !c.MustSelect(e, c.WaitedUntil) && !c.startIncludes(e) {
		return false
	}
	// The ack floor refers to the stream's last incarnation: the sequences since they last started over.
	if !c.Stream.hasKnownPosition(e) || e.Incarnation != c.Stream.lastIncarnation() {
		return false
	}
	cfg := c.Configs.Latest()
	mayHaveGivenUp := cfg.HasMaxDeliver() && c.responses[e].arrivedAt != 0
	// Deliveries that were lost during faults may have used up max_deliver too; mustRedeliverUnder rules that out.
	return c.mustRedeliverUnder(cfg, e) && !mayHaveGivenUp
}

// startIncludes reports whether the consumer must deliver an entry even if the entry is older than
// the consumer. This is known only for a consumer that was created once and never updated.
func (c *Consumer) startIncludes(e *Entry) bool {
	cfg := c.Configs.Latest()
	// The first version, without a configuration, is the time before the consumer existed.
	createdOnce := len(c.Configs) == 2 && c.Configs[0].config == nil
	if !createdOnce || !cfg.Selects(e.Subject) || !e.InReadBack {
		return false
	}
	switch cfg.DeliverPolicy {
	case semantics.DeliverAll:
		return true
	case semantics.DeliverLastPerSubject:
		return c.policyIncludes(e)
	}
	return c.lowestArrived > 0 && e.Seq > c.lowestArrived // the consumer delivered an older message
}
