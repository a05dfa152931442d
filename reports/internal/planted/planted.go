// Package planted takes single messages out of a record, as a server would that loses them. A verdict
// that does not change has not judged their stream or consumer.
//
// It asks no checker which messages must stay: one that was read back was meant to.
package planted

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Object is a stream, a bucket or a consumer that had traffic.
type Object struct {
	Name    string   // as a user knows it: "ORDERS", or "ORDERS/billing"
	Targets []string // under which claims may judge it
	Losses  []Loss   // a few from all parts of the run
	// Emptied says that no message is left that must be there. The losses may then all be allowed.
	Emptied bool
}

// Loss is one message or delivery to take away.
type Loss struct {
	Note  string
	Plant func(*history.History) // it changes no slice in place
}

// record is a history with only the last read-back of each target.
type record struct {
	*history.History
	streams map[string]*ledger.Stream
	trouble semantics.Trouble
	acked   map[string]*history.Op // by value
	byApp   map[place]*history.Traffic
}

type place struct {
	stream string
	seq    uint64
}

// Objects lists those of a history, which must have only one read-back of each target.
func Objects(h *history.History) (all []Object) {
	r := record{h, ledger.New(h).Streams, semantics.TroubleOf(h),
		make(map[string]*history.Op, len(h.Ops)), map[place]*history.Traffic{}}
	written := map[string]bool{}
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Outcome == history.OK && slices.Contains(stores, op.Kind) {
			r.acked[op.Value], written[op.Target] = op, true
		}
	}
	for _, x := range h.Traffic {
		if x.IsAcknowledged() {
			r.byApp[place{x.Stream, x.Seq}], written[r.appTarget(x.Stream)] = x, true
			r.acked[history.AppValue(x.Stream, x.Seq, x.Digest)] = &history.Op{Target: x.Stream, Invoke: x.At, TTL: x.TTL}
		}
	}
	for _, d := range h.Drains {
		if s := r.streams[d.Target]; !written[d.Target] && (s == nil || s.Configs.Latest().Copies()) &&
			len(r.held(d.Target))+len(r.seen(d.Target, d.Target)) > 0 {
			written[d.Target] = true
		}
	}
	for _, target := range slices.Sorted(maps.Keys(written)) {
		o := r.store(target)
		o.Losses = append(o.Losses, r.earlierLosses(target, o.Name)...)
		o.Emptied = o.Emptied && !r.mustShowEarlier(target)
		all = append(all, o)
	}
	return slices.Concat(all, r.consumers(), r.appConsumers())
}

var stores = []history.Kind{history.Publish, history.Append, history.Put, history.Create, history.Update,
	history.Schedule}

// appTarget is the target of the application's messages in a stream.
func (r record) appTarget(name string) string {
	for target, s := range r.streams {
		if s.App && s.Name == name {
			return target
		}
	}
	return name
}

// config returns the last configuration of a stream or bucket, and its name.
func (r record) config(target string) (*semantics.StreamConfig, string) {
	if s := r.streams[target]; s != nil && s.App {
		return s.Configs.Latest(), s.Name
	}
	if s := r.streamOf(target); s != nil {
		return s.Configs.Latest(), target
	}
	return &semantics.StreamConfig{}, target
}

// held returns the indexes of the acknowledged messages that were read back, and not about to expire.
func (r record) held(target string) (items []int) {
	config, _ := r.config(target)
	var end int64
	for _, d := range r.Drains {
		if d.Target == target {
			end = d.At
		}
	}
	for i := range r.Items {
		if r.Items[i].Target != target || r.Items[i].Del {
			continue
		}
		op := r.acked[r.Items[i].Value]
		if op != nil && op.Kind != history.Schedule && // a consumer shows that it fired
			(op.TTL < 0 || r.trouble.Expires(op.Invoke, config.Life(op.TTL).Least) > end) {
			items = append(items, i)
		}
	}
	return items
}

// store is a stream or a bucket. If it has no message left, or consumers remove them, the losses are of
// messages that clients saw during the run.
func (r record) store(target string) Object {
	config, name := r.config(target)
	o := Object{Name: name, Targets: []string{target}}
	for _, i := range spread(r.held(target)) {
		it := r.Items[i]
		o.Losses = append(o.Losses, Loss{fmt.Sprintf("removed %q from sequence %d of %s", it.Value, it.Seq, name),
			func(h *history.History) { dropItem(h, target, it.Seq) }})
	}
	if len(o.Losses) > 0 && !config.Consumes() {
		o.Emptied = r.copiesOnlyWhatIsGone(target)
		return o
	}
	seen := r.seen(target, name)
	if len(o.Losses) == 0 {
		hadJobs := len(seen) > 0 && config.Retention == semantics.WorkQueue
		o.Emptied = !hadJobs || r.expires(target) || r.copiesOnlyWhatIsGone(target)
	}
	if s := r.streams[target]; s != nil && s.CopiedAway("") { // the copy is an object too
		o.Emptied = true
	}
	for _, m := range spread(seen) {
		o.Losses = append(o.Losses, Loss{fmt.Sprintf("let %s lose sequence %d before any client saw it", name, m.seq),
			func(h *history.History) {
				dropItem(h, target, m.seq)
				dropDeliveries(h, m, func(string) bool { return true })
				dropReads(h, m)
			}})
	}
	return o
}

// expires reports whether the life of a target's messages ends within the run.
func (r record) expires(target string) bool {
	config, name := r.config(target)
	end := r.End()
	for _, op := range r.acked {
		if op.Target == name && op.TTL >= 0 && r.trouble.Expires(op.Invoke, config.Life(op.TTL).Least) < end {
			return true
		}
	}
	return false
}

// copiesOnlyWhatIsGone reports whether a stream is a copy whose origins have no message left. It need not
// have got those that they had only for a moment.
func (r record) copiesOnlyWhatIsGone(target string) bool {
	config, _ := r.config(target)
	s := r.streams[target]
	return s != nil && config.Copies() && !slices.ContainsFunc(config.Origins(), func(src semantics.Source) bool {
		return len(r.held(s.Origins[history.OriginKey(src.Name, src.External.API)])) > 0
	})
}

// seen returns the acknowledged messages of a target that clients got during the run.
func (r record) seen(target, name string) (all []place) {
	own := r.ackedBy(name)
	if s := r.streams[target]; s != nil && s.App {
		own = func(seq uint64) bool { return r.byApp[place{name, seq}] != nil }
	}
	add := func(stream string, seq uint64) {
		if stream == name && own(seq) {
			all = append(all, place{name, seq})
		}
	}
	for i := range r.Deliveries {
		if d := &r.Deliveries[i]; d.Target == target && target == name && r.acked[d.Value] != nil {
			all = append(all, place{name, d.Seq}) // a copy, or what a schedule fired, has a sequence of its own
		} else {
			add(d.Target, d.Seq)
		}
	}
	for _, x := range r.Traffic {
		if x.Kind == history.AppDeliver {
			add(x.Stream, x.Seq)
		}
	}
	for i := range r.Ops {
		if isRead(&r.Ops[i]) {
			add(r.Ops[i].Target, r.Ops[i].Seq)
		}
	}
	slices.SortFunc(all, func(a, b place) int { return cmp.Compare(a.seq, b.seq) })
	return slices.Compact(all)
}

// ackedBy tells the sequences that a target has acknowledged to test clients.
func (r record) ackedBy(target string) func(uint64) bool {
	seqs := map[uint64]bool{}
	for _, op := range r.acked {
		if op.Target == target && op.Seq > 0 {
			seqs[op.Seq] = true
		}
	}
	return func(seq uint64) bool { return seqs[seq] }
}

// spread returns a few elements from all parts of a list, the middle one first.
func spread[T comparable](all []T) (some []T) {
	for _, percent := range []int{50, 100, 90, 0, 75, 97, 5} {
		if i := (len(all) - 1) * percent / 100; len(all) > 0 && !slices.Contains(some, all[i]) {
			some = append(some, all[i])
		}
	}
	return some
}
