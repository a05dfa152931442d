package check

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// reservedKeys are prefixes of keys that unibus itself writes into its settings bucket.
var reservedKeys = []string{"unibus."}

// kvWrites are the writes of a bucket.
var kvWrites = []history.Kind{history.Put, history.Create, history.Update, history.Delete}

// KVDurable compares a bucket's content with the acked writes. Each key holds its last acked write,
// or a later one with an unknown outcome. The workload must not delete keys.
type KVDurable struct {
	Target  string `json:"target"`                           // the bucket, as in Op.Target
	MinKeys int    `json:"min_keys,omitempty" sparse:"true"` // fewer keys with an acked write are Inconclusive; 0 means 1
	// History is how many revisions of each key the bucket keeps. They must all be there; 0 means that
	// only the last one is judged.
	History int `json:"history,omitempty"`
}

// keyWrites are the writes to one key.
type keyWrites struct {
	last   *history.Op            // acked, with the highest revision
	values map[string]*history.Op // by value; of several writes the one that most likely took effect
	acked  []*history.Op
}

// bucketState compares what was written to a bucket with what it holds.
type bucketState struct {
	keys   map[string]*keyWrites
	byRev  map[uint64]*history.Op // acked writes
	writes int

	missing, wrong, never, failed, forgotten *violation
}

// Name implements Checker.
func (KVDurable) Name() string { return "kv-durable" }

func (c KVDurable) headline(r Result) Headline {
	h := ackedWrites(c.Target, r, "acked_missing", "history_lost")
	h.Keys = true
	return h
}

func (c KVDurable) judge(h *history.History) (judgement, error) {
	rb, err := finalContents(h, c.Target, drained)
	if err != nil {
		return judgement{}, err
	}
	b := &bucketState{
		keys: map[string]*keyWrites{}, byRev: map[uint64]*history.Op{},
		missing: newViolation(CodeAckedMissing, promiseAck, "{key|keys} of %s lost acked writes", c.Target),
		wrong: newViolation(CodeWrongValue, promiseLog,
			"{key|keys} of %s {holds|hold} a value other than the acked value", c.Target),
		never: newViolation(CodeNeverSent, promiseLog,
			"{key|keys} of %s {holds|hold} a value that was never sent", c.Target),
		failed: newViolation(CodeFailedPresent, promiseOutcome,
			"{key|keys} of %s {holds|hold} a write that had certainly failed", c.Target),
		forgotten: newViolation(CodeHistoryLost, promiseHistory,
			"acked {revision|revisions} {is|are} missing from %s, which keeps %s of each key", c.Target, text.Count(c.History,
				"{revision|revisions}")),
	}
	if err := b.enter(h, c.Target, rb); err != nil {
		return judgement{}, err
	}
	held := map[string][]history.Item{} // by key
	for _, it := range rb.items {
		held[it.Key] = append(held[it.Key], it)
	}
	acked, withAck := 0, 0
	for _, key := range sortedKeys(b.keys) {
		k := b.keys[key]
		acked += len(k.acked)
		if k.last != nil {
			withAck++
		}
		b.judgeLatest(k, held[key])
		if c.History > 0 {
			b.judgeHistory(k, held[key], c.History)
		}
	}
	for _, key := range sortedKeys(held) {
		if b.keys[key] == nil && !hasPrefix(key, reservedKeys) {
			b.never.add(atTime(rb.drain.At), "no client wrote the key %q, which is at revision %d", key,
				latest(held[key]).Seq)
		}
	}
	return judgement{
		figures: []Figure{count("keys_acked", withAck), count("acked", acked), count("writes", b.writes),
			count("keys", len(b.keys)), count("items", len(rb.items))},
		violations:      []*violation{b.missing, b.wrong, b.never, b.failed, b.forgotten},
		whyInconclusive: tooFew(CodeTooFewKeys, withAck, max(c.MinKeys, 1), "keys of %s had an acked write", c.Target),
		passReason: text.Sprintf(
			"Every key of %s with an acked write holds the last acked value or a later one (%s, %d of %d {write|writes} acked).",
			c.Target, text.Count(withAck, "{key|keys}"), acked, b.writes),
	}, nil
}

// enter indexes the writes to the bucket by key and by acked revision.
func (b *bucketState) enter(h *history.History, target string, rb readback) error {
	for op := range operations(h, target, kvWrites...) {
		b.writes++
		if op.Outcome == history.OK && op.Seq == 0 {
			return inconclusive(CodeBadRecord, "Write %d was acked without a revision.", op.ID)
		}
		if err := rb.inFlight(op); err != nil {
			return err
		}
		k := b.keys[op.Key]
		if k == nil {
			k = &keyWrites{values: map[string]*history.Op{}}
			b.keys[op.Key] = k
		}
		if old := k.values[op.Value]; old == nil || old.Outcome == history.Failed ||
			old.Outcome == history.OK && op.Outcome == history.Unknown {
			k.values[op.Value] = op
		}
		if op.Outcome == history.OK {
			k.acked = append(k.acked, op)
			b.byRev[op.Seq] = op
			if k.last == nil || op.Seq > k.last.Seq {
				k.last = op
			}
		}
	}
	if b.writes == 0 {
		return inconclusive(CodeNoOps, "The record has no write to %s.", target)
	}
	return nil
}

// latest is the item with the highest revision; zero for none.
func latest(items []history.Item) history.Item {
	var last history.Item
	for _, it := range items {
		if it.Seq > last.Seq {
			last = it
		}
	}
	return last
}

// judgeLatest compares the latest revision of a key with what was written.
func (b *bucketState) judgeLatest(k *keyWrites, items []history.Item) {
	it := latest(items)
	op, acked := k.values[it.Value], b.byRev[it.Seq]
	switch {
	case k.last == nil && len(items) == 0:
	case k.last != nil && len(items) == 0:
		b.missing.add(atOps(k.last), "key %q was acked at revision %d and is not in the bucket", k.last.Key, k.last.Seq)
	case k.last != nil && it.Seq < k.last.Seq:
		b.missing.add(atOps(k.last), "key %q was acked at revision %d; the bucket holds revision %d", it.Key, k.last.Seq,
			it.Seq)
	case it.Del:
		b.wrong.add(moment{}, "key %q is deleted at revision %d, and no client deletes", it.Key, it.Seq)
	case acked != nil && (acked.Key != it.Key || acked.Value != it.Value):
		b.wrong.add(atOps(acked), "revision %d was acked for key %q with value %q; it holds key %q with %q", it.Seq,
			acked.Key, acked.Value, it.Key, it.Value)
	case acked != nil:
	case op == nil:
		b.never.add(moment{}, "key %q holds %q at revision %d, which no client sent", it.Key, it.Value, it.Seq)
	case op.Outcome == history.Failed:
		b.failed.add(atOps(op), "key %q holds the value of write %d, which failed", it.Key, op.ID)
	case op.Outcome == history.OK: // acked at another revision, and written once
		b.wrong.add(atOps(op), "key %q holds at revision %d the value that was acked at revision %d", it.Key, it.Seq, op.Seq)
	}
}

// judgeHistory finds acked revisions that the bucket forgot. A bucket drops the oldest revisions of
// a key, so one may be missing only if as many newer ones are there as the bucket keeps.
func (b *bucketState) judgeHistory(k *keyWrites, items []history.Item, keeps int) {
	var revs []uint64
	for _, it := range items {
		revs = append(revs, it.Seq)
	}
	slices.Sort(revs)
	for _, op := range k.acked {
		i, ok := slices.BinarySearch(revs, op.Seq)
		if newer := len(revs) - i; !ok && op != k.last && newer < keeps {
			b.forgotten.add(atOps(op), "revision %d of key %q is missing, and the bucket has only %d newer {one|ones}", op.Seq,
				op.Key, newer)
		}
	}
}

func (c KVDurable) corruptions() []Corruption {
	all := []Corruption{
		{"drop-key", Fail, CodeAckedMissing, "a key with an acked write", c.dropKey},
		{"age-key", Fail, CodeAckedMissing, "a key with an acked write above revision 1", c.ageKey},
		{"change-value", Fail, CodeWrongValue, "a key that holds its last acked revision", c.changeValue},
		{"insert-never-sent", Fail, CodeNeverSent, "", insertNeverSent(c.Target)},
	}
	if c.History > 0 {
		all = append(all, Corruption{"forget-revision", Fail, CodeHistoryLost, "an older acked revision of a key",
			c.forgetRevision})
	}
	return all
}

// lastAcked maps each key to its acked write with the highest revision.
func lastAcked(h *history.History, bucket string) map[string]*history.Op {
	last := map[string]*history.Op{}
	for op := range operations(h, bucket, kvWrites...) {
		if op.Outcome == history.OK && (last[op.Key] == nil || op.Seq > last[op.Key].Seq) {
			last[op.Key] = op
		}
	}
	return last
}

func (c KVDurable) dropKey(h *history.History, rng *rand.Rand) string {
	last := lastAcked(h, c.Target)
	gone, ok := removeItem(h, rng, func(it *history.Item) bool { return it.Target == c.Target && last[it.Key] != nil })
	for more := ok; more; {
		_, more = removeItem(h, rng, func(it *history.Item) bool { return it.Target == c.Target && it.Key == gone.Key })
	}
	if !ok {
		return ""
	}
	return fmt.Sprintf("removed key %q from the bucket", gone.Key)
}

// ageKey makes a key hold an older revision than was acked.
func (c KVDurable) ageKey(h *history.History, rng *rand.Rand) string {
	last := lastAcked(h, c.Target)
	i := pick(rng, h.Items, func(it *history.Item) bool {
		return it.Target == c.Target && last[it.Key] != nil && last[it.Key].Seq > 1
	})
	if i < 0 {
		return ""
	}
	op := last[h.Items[i].Key]
	changeAll(&h.Items, func(it *history.Item) bool { return it.Target == c.Target && it.Key == op.Key },
		func(it *history.Item) { it.Seq = min(it.Seq, op.Seq-1) })
	return fmt.Sprintf("made key %q hold a revision below the acked %d", op.Key, op.Seq)
}

func (c KVDurable) changeValue(h *history.History, rng *rand.Rand) string {
	last, newest := lastAcked(h, c.Target), map[string]uint64{}
	for _, it := range itemsOf(h.Items, c.Target) {
		newest[it.Key] = max(newest[it.Key], it.Seq)
	}
	return change(rng, &h.Items, func(it *history.Item) bool {
		return it.Target == c.Target && last[it.Key] != nil && it.Seq == last[it.Key].Seq && it.Seq == newest[it.Key]
	}, func(it *history.Item) string {
		it.Value = neverSent
		return fmt.Sprintf("changed the value of key %q at its acked revision %d", it.Key, it.Seq)
	})
}

// forgetRevision removes an acked revision that is not the key's last one.
func (c KVDurable) forgetRevision(h *history.History, rng *rand.Rand) string {
	last, older := lastAcked(h, c.Target), map[uint64]bool{}
	for op := range operations(h, c.Target, kvWrites...) {
		older[op.Seq] = older[op.Seq] || op.Outcome == history.OK && op != last[op.Key]
	}
	held := map[string]int{}
	for _, it := range itemsOf(h.Items, c.Target) {
		held[it.Key]++
	}
	it, ok := removeItem(h, rng, func(it *history.Item) bool {
		return it.Target == c.Target && older[it.Seq] && held[it.Key] <= c.History
	})
	if !ok {
		return ""
	}
	return fmt.Sprintf("removed revision %d of key %q", it.Seq, it.Key)
}
