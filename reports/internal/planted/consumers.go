package planted

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// reader is a consumer of a stream or bucket.
type reader struct{ target, consumer string }

// nameOf returns the consumer of a delivery. Those without a name go by their kind.
func nameOf(d *history.Delivery) string { return cmp.Or(d.Consumer, d.Kind) }

// consumers are those that delivered acknowledged messages to test clients.
func (r record) consumers() []Object {
	got := map[reader][]uint64{}
	for i := range r.Deliveries {
		d := &r.Deliveries[i]
		if s := r.streams[d.Target]; d.Seq == 0 || s != nil && s.App {
			continue
		}
		if r.acked[d.Value] == nil && r.byApp[place{d.Target, d.Seq}] == nil {
			continue
		}
		who := reader{d.Target, nameOf(d)}
		if !r.mayBeLostOnItsWay(d) {
			got[who] = append(got[who], d.Seq)
		} else if got[who] == nil {
			got[who] = []uint64{}
		}
	}
	return r.readers(got)
}

// mayBeLostOnItsWay reports whether a fault disturbed a delivery that its consumer need not repeat.
func (r record) mayBeLostOnItsWay(d *history.Delivery) bool {
	s := r.streams[d.Target]
	if s == nil || s.Consumers[d.Consumer] == nil {
		return false
	}
	cfg := s.Consumers[d.Consumer].Configs.Latest()
	return (cfg.AckPolicy != semantics.AckExplicit || cfg.GivesUp()) &&
		r.trouble.Overlap(semantics.Between(d.At-2*semantics.InTransit, d.At+semantics.InTransit))
}

// appConsumers are those of the application that last, and want an ack for each message. NATS promises
// no delivery of the others.
func (r record) appConsumers() []Object {
	floors, got := map[reader]uint64{}, map[reader][]uint64{}
	for _, s := range r.streams {
		for name, c := range s.Consumers {
			cfg := c.Configs.Latest()
			if s.App && c.State != nil && cfg.Durable != "" && cfg.AckPolicy == semantics.AckExplicit {
				floors[reader{s.Name, name}] = c.State.AckFloor
			}
		}
	}
	for _, x := range r.Traffic {
		if who := (reader{x.Stream, x.Consumer}); x.Kind == history.AppDeliver && 0 < x.Seq && x.Seq <= floors[who] {
			got[who] = append(got[who], x.Seq)
		}
	}
	return r.readers(got)
}

// oneConsumed returns a delivered message that has left its stream, if there is one. A sample of deliveries may have
// only refused jobs. Those are still in their queue, and so not lost.
func (r record) oneConsumed(target string, delivered []uint64) []uint64 {
	if i := slices.IndexFunc(delivered, r.notHeld(target)); i >= 0 {
		return delivered[i : i+1]
	}
	return nil
}

// readers prefers the deliveries of messages that must still be there, or that only their ack removed.
func (r record) readers(got map[reader][]uint64) (all []Object) {
	for who, seqs := range got {
		o := Object{Name: who.target + "/" + who.consumer, Targets: []string{who.target, r.appTarget(who.target)}}
		owed := slices.DeleteFunc(slices.Clone(seqs), r.mayBeGone(o.Targets))
		o.Emptied = len(owed) == 0
		slices.Sort(owed)
		for _, seq := range slices.Concat(spread(owed), spread(seqs), r.oneConsumed(who.target, seqs)) {
			o.Losses = append(o.Losses, Loss{fmt.Sprintf("removed every delivery of sequence %d by %s", seq, o.Name),
				func(h *history.History) {
					dropDeliveries(h, place{who.target, seq}, func(name string) bool { return name == who.consumer })
				}})
		}
		all = append(all, o)
	}
	slices.SortFunc(all, func(a, b Object) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// mayBeGone tells the sequences of a stream that may have been removed without a delivery.
func (r record) mayBeGone(targets []string) func(uint64) bool {
	for _, target := range targets {
		if c, name := r.config(target); c.Retention != "" && c.Consumes() && !r.expires(target) {
			acked, rolledUp := r.ackedBy(name), r.lastRollUp(name)
			return func(seq uint64) bool { return seq < rolledUp || !acked(seq) && r.byApp[place{name, seq}] == nil }
		}
	}
	return r.notHeld(targets...)
}

// notHeld returns whether no read at the end found a sequence.
func (r record) notHeld(targets ...string) func(uint64) bool {
	held := map[uint64]bool{}
	for _, target := range targets {
		for _, i := range r.held(target) {
			held[r.Items[i].Seq] = true
		}
	}
	return func(seq uint64) bool { return !held[seq] }
}

// lastRollUp returns the sequence of the last message that replaced all others of a stream, or 0.
func (r record) lastRollUp(target string) (seq uint64) {
	for _, op := range r.acked {
		if subject, rolls := semantics.RollUpFilter(op.Rollup, op.Key); rolls && subject == "" && op.Target == target {
			seq = max(seq, op.Seq)
		}
	}
	return seq
}
