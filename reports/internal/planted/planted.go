// Package planted injects artificial data loss into a history, to test that a run's claims would have detected
// real loss.
//
// [Objects] lists each stream, bucket and consumer with a few candidate losses. Each loss removes one message or
// delivery, as if the server had lost it. check.TestObjects applies the losses to a copy of the history and reruns
// the claims. If they still pass, they do not cover that object.
//
// The package does not ask the checkers under test which messages had to survive. It mainly relies on the
// read-back, the harness's read of each stream at the end of the run: a message that was read back is assumed to
// be required.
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

// A history is the recording of a test run, and a claim is a check that it must pass. The history refers to a
// stream or bucket by a name called its target, and to a message by a unique value. It has two kinds of client: the
// harness's test clients (Ops and Deliveries), and the application, the user's program under test (Traffic).

// Object is a stream, a bucket or a consumer that had traffic.
type Object struct {
	Name    string   // as a user knows it: "ORDERS", or "ORDERS/billing"
	Targets []string // the names by which claims may refer to the object
	Losses  []Loss   // candidates, sampled from across the run
	// Emptied is set if it is acceptable that no claim detects any of the losses. Usually that is because the object has
	// no required message left. streamObject has two more cases, which concern mirrors and sources.
	Emptied bool
}

// Loss is the removal of one message or delivery from a history.
type Loss struct {
	Note  string                 // describes the loss, in the past tense
	Plant func(*history.History) // applies the loss; it copies slices, so a shallow copy of the history is safe
}

// indexedHistory is a history with lookup tables. The history has only the last read-back of each target.
type indexedHistory struct {
	*history.History
	streams         map[string]*ledger.Stream      // configurations and consumers, by target
	unstablePeriods semantics.Instability          // when faults disturbed the cluster or its clocks
	acked           map[string]*history.Op         // acked writes, by value
	appAcked        map[messageID]*history.Traffic // the application's acked publishes
}

// messageID identifies a message by its stream and sequence.
type messageID struct {
	stream string
	seq    uint64
}

// Objects returns the streams, buckets and consumers that had traffic in h. h must have only one read-back of each
// target.
func Objects(h *history.History) (objects []Object) {
	r := indexedHistory{
		History:         h,
		streams:         ledger.New(h).Streams,
		unstablePeriods: semantics.InstabilityOf(h),
		acked:           make(map[string]*history.Op, len(h.Ops)),
		appAcked:        map[messageID]*history.Traffic{},
	}
	written := map[string]bool{}
	for i := range h.Ops {
		if op := &h.Ops[i]; op.Outcome == history.OK && slices.Contains(writeKinds, op.Kind) {
			r.acked[op.Value] = op
			written[op.Target] = true
		}
	}
	for _, x := range h.Traffic {
		if x.IsAcknowledged() {
			r.appAcked[messageID{x.Stream, x.Seq}] = x
			written[r.appTarget(x.Stream)] = true
			// Enter the publish as an operation too, so that the code below handles both kinds of client alike.
			r.acked[history.AppValue(x.Stream, x.Seq, x.Digest)] = &history.Op{Target: x.Stream, Invoke: x.At, TTL: x.TTL}
		}
	}
	// Include the targets that hold messages although no client wrote to them directly, such as mirrors.
	for _, d := range h.Drains { // one for each read-back
		s := r.streams[d.Target]
		mayBeCopy := s == nil || s.Configs.Latest().HasMirrorOrSources() // a mirror or a sourcing stream
		if written[d.Target] || !mayBeCopy {
			continue
		}
		if len(r.heldItems(d.Target))+len(r.observedMessages(d.Target, d.Target)) > 0 {
			written[d.Target] = true
		}
	}
	for _, target := range slices.Sorted(maps.Keys(written)) {
		o := r.streamObject(target)
		// A mid-run loss can be detected even if the stream ends empty; see midrun.go.
		o.Losses = append(o.Losses, r.midRunLosses(target, o.Name)...)
		o.Emptied = o.Emptied && !r.mustDetectMidRunLoss(target)
		objects = append(objects, o)
	}
	return slices.Concat(objects, r.consumers(), r.appConsumers())
}

var writeKinds = []history.Kind{history.Publish, history.Append, history.Put, history.Create, history.Update,
	history.Schedule}

// appTarget returns the target under which the history records the application's messages in the named stream. It
// returns name itself if the stream is not the application's.
func (r indexedHistory) appTarget(name string) string {
	for target, s := range r.streams {
		if s.App && s.Name == name {
			return target
		}
	}
	return name
}

// config returns the latest configuration and the user-facing name of a stream or bucket. The configuration is
// empty if the history has none.
func (r indexedHistory) config(target string) (*semantics.StreamConfig, string) {
	if s := r.streams[target]; s != nil && s.App {
		return s.Configs.Latest(), s.Name
	}
	if s := r.streamOf(target); s != nil {
		return s.Configs.Latest(), target
	}
	return &semantics.StreamConfig{}, target
}

// heldItems returns the indexes in r.Items of target's acked messages that were read back and could not have
// expired by then.
func (r indexedHistory) heldItems(target string) (items []int) {
	config, _ := r.config(target)
	var readBackAt int64
	for _, d := range r.Drains {
		if d.Target == target {
			readBackAt = d.At
		}
	}
	for i := range r.Items {
		if r.Items[i].Target != target || r.Items[i].Del { // Del is a delete marker
			continue
		}
		op := r.acked[r.Items[i].Value]
		if op == nil || op.Kind == history.Schedule { // a schedule is checked by the delivery of what it fired
			continue
		}
		neverExpires := op.TTL < 0
		if neverExpires || r.unstablePeriods.EarliestExpiry(op.Invoke, config.Lifetime(op.TTL).Least) > readBackAt {
			items = append(items, i)
		}
	}
	return items
}

// streamObject returns the Object for a stream or bucket. Its losses remove messages from the read-back. If no
// message is left, or if acks remove messages (work-queue or interest retention), it also has losses of messages
// that clients received during the run.
func (r indexedHistory) streamObject(target string) Object {
	config, name := r.config(target)
	o := Object{Name: name, Targets: []string{target}}
	for _, i := range sample(r.heldItems(target)) {
		it := r.Items[i]
		o.Losses = append(o.Losses, Loss{fmt.Sprintf("removed %q from sequence %d of %s", it.Value, it.Seq, name),
			func(h *history.History) { dropItem(h, target, it.Seq) }})
	}
	if len(o.Losses) > 0 && !config.RemovesOnAck() {
		o.Emptied = r.hasOnlyEmptyOrigins(target)
		return o // the losses from the read-back are enough
	}
	observed := r.observedMessages(target, name)
	if len(o.Losses) == 0 {
		// Only an ack removes a message from a work queue, so its loss must be detected even if the queue ends
		// empty. That does not hold if its messages may have expired, or may never have been copied to it.
		hadJobs := len(observed) > 0 && config.Retention == semantics.WorkQueue
		o.Emptied = !hadJobs || r.expires(target) || r.hasOnlyEmptyOrigins(target)
	}
	// If another stream mirrors or sources this stream, no detection is required here. That other stream is tested as a
	// separate object.
	if s := r.streams[target]; s != nil && s.MayBeCopied("" /* any subject */) {
		o.Emptied = true
	}
	for _, m := range sample(observed) {
		o.Losses = append(o.Losses, Loss{fmt.Sprintf("let %s lose sequence %d before any client saw it", name, m.seq),
			func(h *history.History) {
				dropItem(h, target, m.seq)
				dropDeliveries(h, m, func(string) bool { return true })
				dropReads(h, m)
			}})
	}
	return o
}

// expires reports whether any of target's acked messages may have expired before the end of the run.
func (r indexedHistory) expires(target string) bool {
	config, name := r.config(target)
	end := r.End()
	for _, op := range r.acked {
		if op.Target == name && op.TTL >= 0 &&
			r.unstablePeriods.EarliestExpiry(op.Invoke, config.Lifetime(op.TTL).Least) < end {
			return true
		}
	}
	return false
}

// hasOnlyEmptyOrigins reports whether target mirrors or sources only streams that have no message left. Such a
// stream may legitimately miss messages that its origins held only briefly.
func (r indexedHistory) hasOnlyEmptyOrigins(target string) bool {
	config, _ := r.config(target)
	s := r.streams[target]
	return s != nil && config.HasMirrorOrSources() &&
		!slices.ContainsFunc(config.Origins(), func(src semantics.Source) bool {
			return len(r.heldItems(s.Origins[history.OriginKey(src.Name, src.External.API)])) > 0
		})
}

// observedMessages returns target's acked messages that clients received during the run, through a delivery or a
// read, in sequence order. name is the user-facing name, which differs from target only for an application's stream.
func (r indexedHistory) observedMessages(target, name string) (messages []messageID) {
	isAcked := r.isAckedBy(name)
	if s := r.streams[target]; s != nil && s.App {
		isAcked = func(seq uint64) bool { return r.appAcked[messageID{name, seq}] != nil }
	}
	add := func(stream string, seq uint64) {
		if stream == name && isAcked(seq) {
			messages = append(messages, messageID{name, seq})
		}
	}
	for i := range r.Deliveries {
		if d := &r.Deliveries[i]; d.Target == target && target == name && r.acked[d.Value] != nil {
			// Match by value, because a sourced or scheduled message has a different sequence from the acked write.
			messages = append(messages, messageID{name, d.Seq})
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
	slices.SortFunc(messages, func(a, b messageID) int { return cmp.Compare(a.seq, b.seq) })
	return slices.Compact(messages)
}

// isAckedBy returns a function that reports whether target acked a sequence to a test client. The application's
// publishes are not included, because their entries in r.acked have no sequence.
func (r indexedHistory) isAckedBy(target string) func(uint64) bool {
	seqs := map[uint64]bool{}
	for _, op := range r.acked {
		if op.Target == target && op.Seq > 0 {
			seqs[op.Seq] = true
		}
	}
	return func(seq uint64) bool { return seqs[seq] }
}

// sample returns up to seven distinct elements from across a list, starting with the middle element. The
// positions are fixed, so that a history always yields the same losses.
func sample[T comparable](list []T) (picked []T) {
	for _, percent := range []int{50, 100, 90, 0, 75, 97, 5} {
		if i := (len(list) - 1) * percent / 100; len(list) > 0 && !slices.Contains(picked, list[i]) {
			picked = append(picked, list[i])
		}
	}
	return picked
}
