package planted

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This package tests a run's checks: it plants an artificial loss in a copy of the run's history, which some check
// should then detect. This file lists such losses for each consumer, as an [Object]. A consumer's loss removes every
// delivery of one message, as if the consumer had skipped that message.
//
// The history has two kinds of traffic: that of the harness's test clients, and that of the application, the user's
// program under test. A target is the history's name for a stream. r.acked and r.appAcked hold the publishes that a
// stream acked to a test client and to the application.

// consumerID identifies a consumer of a stream or bucket.
type consumerID struct{ target, consumer string }

// consumerName returns the name of a delivery's consumer, or the delivery's kind if the consumer has no name.
func consumerName(d *history.Delivery) string { return cmp.Or(d.Consumer, d.Kind) }

// consumers returns an Object for each consumer that delivered messages with an acked publish to test clients.
func (r indexedHistory) consumers() []Object {
	delivered := map[consumerID][]uint64{}
	for i := range r.Deliveries {
		d := &r.Deliveries[i]
		// Skip messages that are in no stream, and the application's streams, which appConsumers covers.
		if s := r.streams[d.Target]; d.Seq == 0 || s != nil && s.App {
			continue
		}
		// Skip messages whose publish was acked neither to a test client nor to the application.
		if r.acked[d.Value] == nil && r.appAcked[messageID{d.Target, d.Seq}] == nil {
			continue
		}
		id := consumerID{d.Target, consumerName(d)}
		if !r.mayBeLostInTransit(d) {
			delivered[id] = append(delivered[id], d.Seq)
		} else if delivered[id] == nil {
			// The consumer is still an object, although this delivery is no candidate for a loss.
			delivered[id] = []uint64{}
		}
	}
	return r.consumerObjects(delivered)
}

// mayBeLostInTransit reports whether d could legitimately have been lost: the cluster was disturbed around the
// time of the delivery, and the consumer need not redeliver because it has no explicit acks or has a max_deliver.
func (r indexedHistory) mayBeLostInTransit(d *history.Delivery) bool {
	s := r.streams[d.Target]
	if s == nil || s.Consumers[d.Consumer] == nil {
		return false
	}
	cfg := s.Consumers[d.Consumer].Configs.Latest()
	return (cfg.AckPolicy != semantics.AckExplicit || cfg.HasMaxDeliver()) &&
		r.unstablePeriods.Overlap(semantics.Between(d.At-2*semantics.InTransit, d.At+semantics.InTransit))
}

// appConsumers returns an Object for each of the application's durable consumers with explicit acks. NATS does not
// guarantee delivery for other consumers. Only messages up to the ack floor are candidates for a loss.
func (r indexedHistory) appConsumers() []Object {
	floors, delivered := map[consumerID]uint64{}, map[consumerID][]uint64{}
	for _, s := range r.streams {
		for name, c := range s.Consumers {
			cfg := c.Configs.Latest()
			if s.App && c.State != nil && cfg.Durable != "" && cfg.AckPolicy == semantics.AckExplicit {
				floors[consumerID{s.Name, name}] = c.State.AckFloor
			}
		}
	}
	for _, x := range r.Traffic {
		if id := (consumerID{x.Stream, x.Consumer}); x.Kind == history.AppDeliver && 0 < x.Seq && x.Seq <= floors[id] {
			delivered[id] = append(delivered[id], x.Seq)
		}
	}
	return r.consumerObjects(delivered)
}

// firstConsumed returns a slice with the first sequence in delivered that has left its stream, or nil. It supplements a
// sample of a work queue's deliveries, which may contain only messages that the client did not ack. Those are still in
// the queue, so removing their deliveries would not be a loss.
func (r indexedHistory) firstConsumed(target string, delivered []uint64) []uint64 {
	if i := slices.IndexFunc(delivered, r.notHeld(target)); i >= 0 {
		return delivered[i : i+1]
	}
	return nil
}

// consumerObjects turns each consumer's delivered sequences into an Object. The losses start with messages that
// the consumer had to deliver: those that are still in the stream, or that only an ack can have removed.
func (r indexedHistory) consumerObjects(delivered map[consumerID][]uint64) (objects []Object) {
	for id, seqs := range delivered {
		o := Object{Name: id.target + "/" + id.consumer, Targets: []string{id.target, r.appTarget(id.target)}}
		required := slices.DeleteFunc(slices.Clone(seqs), r.mayBeGone(o.Targets))
		// If no message is required, it is acceptable that no check detects these losses.
		o.Emptied = len(required) == 0
		slices.Sort(required)
		for _, seq := range slices.Concat(sample(required), sample(seqs), r.firstConsumed(id.target, seqs)) {
			o.Losses = append(o.Losses, Loss{fmt.Sprintf("removed every delivery of sequence %d by %s", seq, o.Name),
				func(h *history.History) {
					dropDeliveries(h, messageID{id.target, seq}, func(name string) bool { return name == id.consumer })
				}})
		}
		objects = append(objects, o)
	}
	slices.SortFunc(objects, func(a, b Object) int { return cmp.Compare(a.Name, b.Name) })
	return objects
}

// mayBeGone returns a function that reports whether a sequence may have left the stream without being delivered.
// targets are the stream's names.
func (r indexedHistory) mayBeGone(targets []string) func(uint64) bool {
	for _, target := range targets {
		c, name := r.config(target)
		hasConfig := c.Retention != ""
		if hasConfig && c.RemovesOnAck() && !r.expires(target) {
			pubAcked := r.isAckedBy(name)
			rolledUp := r.lastRollUp(name)
			// Only a consumer's ack or a rollup can have removed a message whose publish was acked.
			return func(seq uint64) bool {
				return seq < rolledUp || !pubAcked(seq) && r.appAcked[messageID{name, seq}] == nil
			}
		}
	}
	return r.notHeld(targets...)
}

// notHeld returns a function that reports whether a sequence is absent from the acked messages that the targets still
// had to hold at the end of the run.
func (r indexedHistory) notHeld(targets ...string) func(uint64) bool {
	held := map[uint64]bool{}
	for _, target := range targets {
		for _, i := range r.heldItems(target) {
			held[r.Items[i].Seq] = true
		}
	}
	return func(seq uint64) bool { return !held[seq] }
}

// lastRollUp returns the sequence of the last message that rolled up the whole stream, or 0.
func (r indexedHistory) lastRollUp(target string) (seq uint64) {
	for _, op := range r.acked {
		// op.Key is the message's subject. A rollup of the whole stream has no subject filter.
		if subject, rolls := semantics.RollUpFilter(op.Rollup, op.Key); rolls && subject == "" && op.Target == target {
			seq = max(seq, op.Seq)
		}
	}
	return seq
}
