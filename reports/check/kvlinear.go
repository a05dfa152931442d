package check

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// KVLinearizable searches, key by key, for an order of the operations that a register with
// revisions could have produced: put, create, update and get, all answered by the leader. It leaves
// out direct reads, which any replica may answer.
//
// Each outcome enters the search like this:
//
//	OK                  took effect between invoke and complete
//	Failed              left out; the refusals of compare-and-sets are judged apart
//	Unknown, a read     left out
//	Unknown, a write    Its value is unique on the key. If the value was read, watched or drained with a
//	                    revision, the write took effect at that revision. If every revision that was seen is
//	                    explained, the other unknown writes are left out: no order needs them. Otherwise
//	                    they may take effect at any later time, or never.
//
// Settling unknown writes keeps the search small: it is exponential in the writes that may take
// effect at any time.
type KVLinearizable struct {
	Target string `json:"target"` // the bucket, as in Op.Target
	// fewer keys with OK operations are Inconclusive; 0 means 1
	Keys           int     `json:"keys,omitempty" sparse:"true"`
	MinOps         int     `json:"min_ops,omitempty" sparse:"true"` // fewer OK operations are Inconclusive; 0 means 1
	TimeoutSeconds float64 `json:"timeout_seconds,omitempty"`       // for the whole search, at most 60; 0 means 20
	// StaleSeconds, unless it is 0, lets a deposed leader answer reads. They are then not ordered with
	// the writes, but each must return a value of its key that was replaced no longer than this
	// before.
	StaleSeconds float64 `json:"stale_seconds,omitempty"`
}

const (
	defaultSearch = 20.0
	maxSearch     = 60.0 // a bundle may come from anyone, and must not keep its reader busy
)

// Name implements Checker.
func (KVLinearizable) Name() string { return "kv-linearizable" }

// headline counts reused revisions: a bucket gives one out again only if it has lost it.
func (c KVLinearizable) headline(r Result) Headline {
	return Headline{Target: c.Target, Keys: true, Acked: r.sum("acked"), Lost: r.sum("revision_reused")}
}

func (c KVLinearizable) judge(h *history.History) (judgement, error) {
	if c.TimeoutSeconds < 0 || c.TimeoutSeconds > maxSearch {
		return judgement{}, inconclusive(CodeBadParams, "The timeout of %g s is not between 0 and %g s.", c.TimeoutSeconds,
			maxSearch)
	}
	b := newBucket(h, c.Target, c.StaleSeconds > 0)
	if b.noRevision != 0 {
		return judgement{}, inconclusive(CodeBadRecord, "Write %d was acked without a revision.", b.noRevision)
	}
	if b.ok == 0 {
		return judgement{}, inconclusive(CodeNoOps, "The record has no successful operation on %s.", c.Target)
	}
	j := judgement{
		figures: []Figure{count("ok", b.ok), count("keys", len(b.keys)), count("unknown_writes", b.unknown),
			count("failed", b.failed), count("conflicts", len(b.conflicts)), count("unknown_reads", b.unknownReads),
			count("acked", len(b.all))},
		violations: []*violation{sameExpectation(h, c.Target), b.reused(), b.order(), b.refused()},
		// Trimmed reads whyInconclusive even if there are violations, so it is set before the early return.
		whyInconclusive: cmp.Or(
			tooFew(CodeTooFewKeys, len(b.keys), max(c.Keys, 1), "keys of %s were used", c.Target),
			tooFew(CodeTooFewOps, b.ok, max(c.MinOps, 1), "operations on %s succeeded", c.Target)),
	}
	if c.StaleSeconds > 0 {
		never, old, stale := c.staleReads().wrongReads(h)
		j.figures = append(j.figures, count("reads", old.total), count("stale_reads", stale))
		j.violations = append(j.violations, never, old)
	}
	if slices.ContainsFunc(j.violations, func(v *violation) bool { return v.count > 0 }) {
		return j, nil // a search would find the same, and take longer
	}
	timeout := cmp.Or(c.TimeoutSeconds, defaultSearch)
	s := b.search(nanos(timeout))
	j.violations = append(j.violations, s.bad)
	j.figures = append(j.figures, count("settled", s.settled), count("left_out", s.leftOut),
		count("floating", s.floating), count("longest_key", s.longest))
	if s.timeout != "" {
		j.whyInconclusive = inconclusive(CodeSearchTimeout,
			"The linearizability check timed out at key %q after %g s: %d {operation|operations}, %d of them could take "+
				"effect at any time.",
			s.timeout, timeout, s.longest, s.floating)
	}
	j.passReason = text.Sprintf("%d {operation|operations} on %s of %s {is|are} linearizable. Of the writes with an "+
		"unknown outcome %d took effect and %d were never seen.", b.ok, text.Count(len(b.keys), "{key|keys}"), c.Target,
		s.settled, s.leftOut)
	return j, nil
}

// staleReads judges the reads that are not ordered with the writes.
func (c KVLinearizable) staleReads() StaleReads {
	return StaleReads{Target: c.Target, Kind: string(history.Get), MaxAgeSeconds: c.StaleSeconds}
}

// bucket is the operations of one bucket, by key.
type bucket struct {
	keys map[string]*register
	all  []*history.Op // acked writes, in the order of the record

	staleReads bool          // a deposed leader may answer reads, so that they are not ordered
	conflicts  []*history.Op // refused compare-and-sets

	ok, failed, unknown, unknownReads int
	noRevision                        int64 // an acked write without a revision
}

// register is one key.
type register struct {
	reads, writes, unknown []*history.Op         // OK reads, OK writes, Unknown writes
	seen                   map[string][]sighting // by value, only for values of open writes
	// revision of the key that the bucket held at the end; 0 if that is unknown
	oldest uint64
}

// sighting is a value that a client saw with a revision, after the write had taken effect. at is 0
// where that proves nothing about time: a replica may be ahead of the leader's answers.
type sighting struct {
	rev uint64
	at  int64
}

func newBucket(h *history.History, target string, staleReads bool) *bucket {
	b := &bucket{keys: map[string]*register{}, staleReads: staleReads}
	for op := range operations(h, target, history.Put, history.Create, history.Update, history.Get) {
		b.add(op)
	}
	b.findUnknownWrites(h, target)
	return b
}

func (b *bucket) add(op *history.Op) {
	read := op.Kind == history.Get
	switch {
	case op.Outcome == history.Failed:
		b.failed++
		if op.Err == errConflict {
			b.conflicts = append(b.conflicts, op)
		}
		return
	case op.Outcome == history.Unknown && read:
		b.unknownReads++
		return
	case read && b.staleReads:
		return
	}
	k := b.keys[op.Key]
	if k == nil {
		k = &register{seen: map[string][]sighting{}}
		b.keys[op.Key] = k
	}
	switch {
	case op.Outcome == history.Unknown:
		b.unknown++
		k.unknown = append(k.unknown, op)
		k.seen[op.Value] = nil
	case read:
		b.ok++
		k.reads = append(k.reads, op)
	default:
		b.ok++
		if op.Seq == 0 && b.noRevision == 0 {
			b.noRevision = op.ID
		}
		k.writes = append(k.writes, op)
		b.all = append(b.all, op)
	}
}

// findUnknownWrites collects the revisions at which clients saw the values of unknown writes.
func (b *bucket) findUnknownWrites(h *history.History, target string) {
	if b.unknown == 0 {
		return
	}
	see := func(key, value string, s sighting) {
		if k := b.keys[key]; k != nil && s.rev != 0 {
			if _, wanted := k.seen[value]; wanted {
				k.seen[value] = append(k.seen[value], s)
			}
		}
	}
	for op := range operations(h, target, history.Get, history.Direct) {
		if op.Outcome != history.OK {
			continue
		}
		at := op.Complete
		if op.Kind == history.Direct {
			at = 0
		}
		see(op.Key, op.Value, sighting{op.Seq, at})
	}
	for i := range h.Items {
		if it := &h.Items[i]; it.Target == target && !it.Del {
			see(it.Key, it.Value, sighting{it.Seq, 0})
		}
	}
	if rb, err := drained(h, target); err == nil {
		for _, it := range rb.items {
			if k := b.keys[it.Key]; k != nil && (k.oldest == 0 || it.Seq < k.oldest) {
				k.oldest = it.Seq
			}
		}
	}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; d.Target == target && d.Kind == "watch" {
			see(d.Key, d.Value, sighting{d.Seq, 0})
		}
	}
}

// refused finds compare-and-sets that were refused although the key was at the expected revision,
// and no other write could have changed it.
func (b *bucket) refused() *violation {
	v := newViolation(CodeCASRefused, promiseCAS,
		"{compare-and-set|compare-and-sets} {was|were} refused although {it|they} expected the latest revision")
	for _, op := range b.conflicts {
		k := b.keys[op.Key]
		if op.Kind == history.Create && k == nil || k != nil && k.mustAccept(op) {
			v.add(atOps(op), "%s %d of key %q was refused; it expected revision %d, which was the latest", op.Kind, op.ID,
				op.Key, op.Prev)
		}
	}
	return v
}

// mustAccept reports whether the key was at the expected revision of op until op was answered.
func (k *register) mustAccept(op *history.Op) bool {
	exists := op.Kind == history.Create
	for _, w := range k.writes {
		exists = exists || w.Seq == op.Prev
		if w.Seq > op.Prev && w.Invoke < op.Complete {
			return false
		}
	}
	for _, w := range k.unknown {
		rev, _, seen := settledBy(k.seen[w.Value])
		// A bucket forgets the oldest revisions first. So a later one that it does not have never
		// existed.
		never := !seen && k.oldest > 0 && k.oldest <= op.Prev
		if w.Invoke < op.Complete && !never && (!seen || rev > op.Prev) {
			return false
		}
	}
	return exists
}

// reused finds acked writes that have the same revision.
func (b *bucket) reused() *violation {
	v := newViolation(CodeRevReused, promiseLog, "acked {write|writes} {has|have} the revision of another acked write")
	by := map[uint64]*history.Op{}
	for _, op := range b.all {
		old := by[op.Seq]
		if old == nil {
			by[op.Seq] = op
			continue
		}
		v.add(atOps(old, op), "revision %d belongs to key %q (%q) and to key %q (%q)", op.Seq, old.Key, old.Value, op.Key,
			op.Value)
	}
	return v
}

// order finds writes with a lower revision than a write that had been acked before they were sent.
// A bucket is one log, so this holds across keys.
func (b *bucket) order() *violation {
	v := newViolation(CodeRevOrder, promiseKV,
		"acked {write|writes} got a lower revision than a write that had been acked before {it was|they were} sent")
	acked, sent := slices.Clone(b.all), slices.Clone(b.all)
	slices.SortStableFunc(acked, func(x, y *history.Op) int { return cmp.Compare(x.Complete, y.Complete) })
	slices.SortStableFunc(sent, func(x, y *history.Op) int { return cmp.Compare(x.Invoke, y.Invoke) })
	var highest *history.Op
	next := 0
	for _, op := range sent {
		for ; next < len(acked) && acked[next].Complete < op.Invoke; next++ {
			if highest == nil || acked[next].Seq > highest.Seq {
				highest = acked[next]
			}
		}
		if highest != nil && highest.Seq > op.Seq {
			v.add(atOps(highest, op), "write %d was invoked after revision %d had been acked, but got revision %d", op.ID,
				highest.Seq, op.Seq)
		}
	}
	return v
}
